package route

import (
	"errors"
	"strings"
)

// Auth is how a rule authenticates requests. A request must pass each check that is set.
type Auth struct {
	Basic    *BasicAuth    `json:"basic,omitempty"`
	External *ExternalAuth `json:"external,omitempty"`
	// Any makes one check enough, and counts the rule's AllowSources as a check. DenySources still holds.
	Any bool `json:"any,omitempty"`
}

// BasicAuth asks for a user name and a password, as in RFC 7617. The backend does not get the Authorization header.
type BasicAuth struct {
	Realm string `json:"realm,omitempty"`
	Users string `json:"users"` // a key of Listener.Users
}

// ExternalAuth asks a service about each request, with the request's headers and without its body. 2xx admits the
// request, the client gets a 401 or 403, and anything else becomes 500.
//
// Host, URI, SignIn and ReturnTo may contain the nginx variables that package annotation accepts.
type ExternalAuth struct {
	Service Backend `json:"service"`
	Method  string  `json:"method"`
	Host    string  `json:"host"`
	URI     string  `json:"uri"` // path and query

	// ServerName is sent to an HTTPS service. With Verify, the service's certificate must be valid for that name, and
	// be issued by CAPEM or by a CA that the node's operating system trusts.
	ServerName string `json:"serverName,omitempty"`
	Verify     bool   `json:"verify,omitempty"`
	CAPEM      string `json:"caPEM,omitempty"`

	SignIn   string `json:"signIn,omitempty"` // where a client is redirected in place of a 401
	ReturnTo string `json:"returnTo"`         // the X-Auth-Request-Redirect header
	// Headers go from the service's answer to the backend. A client's own headers of these names never do.
	Headers []string `json:"headers,omitempty"`
	// AlwaysSetCookie passes the service's cookies on even if the client gets an error.
	AlwaysSetCookie bool `json:"alwaysSetCookie,omitempty"`
}

func (a *Auth) validate() error {
	if a == nil {
		return nil
	}
	errs := []error{require(a.Basic != nil || a.External != nil, "the authentication has no check")}
	if a.Basic != nil {
		errs = append(errs, Header{"WWW-Authenticate", a.Basic.Realm}.validate())
	}
	if e := a.External; e != nil {
		errs = append(errs, e.Service.validate(), HeaderEdits{Remove: e.Headers}.validate(),
			require(isToken(e.Method), "%q is not an HTTP method", e.Method),
			require(strings.HasPrefix(e.URI, "/") && isURLText(e.Host+e.URI+e.SignIn+e.ReturnTo), "an authentication URL is malformed"))
	}
	return errors.Join(errs...)
}
