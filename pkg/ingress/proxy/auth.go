package proxy

import (
	"net/http"
	"strings"
)

// authenticate reports whether the request may go on. Otherwise the client has been answered.
func (x *exchange) authenticate() bool {
	auth := x.rule.Auth
	if auth == nil || (auth.Any && inRanges(x.rule.AllowSources, x.origin.client)) {
		return true
	}
	refusal := 0
	if auth.Basic != nil {
		refusal = x.checkPassword()
	}
	wantsPassword := refusal == http.StatusUnauthorized
	if decided := auth.Basic != nil && auth.Any == (refusal == 0); auth.External != nil && !decided {
		refusal = x.askAuthService()
	}
	if refusal == 0 {
		return true
	}
	h := x.w.Header()
	if refusal == http.StatusUnauthorized && x.authAnswer != nil && auth.External.SignIn != "" {
		h.Set("Location", x.expandVariables(auth.External.SignIn))
		x.answer(http.StatusFound, "")
		return false
	}
	if refusal == http.StatusUnauthorized {
		h["Www-Authenticate"] = x.authAnswer["Www-Authenticate"]
		if wantsPassword {
			realm := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(auth.Basic.Realm)
			h.Add("Www-Authenticate", `Basic realm="`+realm+`"`)
		}
	}
	x.fail(refusal)
	return false
}

// setIdentity edits the headers for the backend, which trusts them even if a source range has admitted the request.
func (x *exchange) setIdentity(h http.Header) {
	auth := x.rule.Auth
	if auth == nil {
		return
	}
	if auth.Basic != nil {
		h.Del("Authorization")
	}
	if auth.External == nil {
		return
	}
	deleteSpellings(h, auth.External.Headers...)
	for _, name := range auth.External.Headers {
		if values := x.authAnswer.Values(name); values != nil {
			h[http.CanonicalHeaderKey(name)] = values
		}
	}
}

// deleteSpellings also deletes the names with "_" for "-", which CGI, PHP and WSGI do not tell apart.
func deleteSpellings(h http.Header, names ...string) {
	for key := range h {
		for _, name := range names {
			if len(key) == len(name) && strings.EqualFold(strings.ReplaceAll(key, "_", "-"), strings.ReplaceAll(name, "_", "-")) {
				delete(h, key)
			}
		}
	}
}

// addAuthCookies passes on a session that the authentication service has started or renewed.
func (x *exchange) addAuthCookies(h http.Header, status int) {
	if cookies := x.authAnswer["Set-Cookie"]; cookies != nil && (status < http.StatusBadRequest || x.rule.Auth.External.AlwaysSetCookie) {
		h["Set-Cookie"] = append(h["Set-Cookie"], cookies...)
	}
}
