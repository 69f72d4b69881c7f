package dashboard

import (
	"context"
	"errors"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi/ssoapi"
)

// SSO signs users in at an identity provider. Its errors are shown to the user.
type SSO interface {
	// HubURL is the origin to which the provider returns the browser.
	HubURL() string
	// Begin returns the provider's URL.
	Begin(w http.ResponseWriter, r *http.Request) (string, error)
	// Finish turns the query of the provider's redirect into a token.
	Finish(w http.ResponseWriter, r *http.Request, query url.Values) (string, error)
	// SignOut ends a token that Finish returned, and ignores any other.
	SignOut(ctx context.Context, token string) error
	// Terminal describes the terminal that shows a code and, with confirm, logs that terminal in as the token's user.
	Terminal(ctx context.Context, token, code string, confirm bool) (ssoapi.Terminal, error)
}

func (d *Dashboard) ssoRoutes() {
	d.mux.HandleFunc("GET /ui/api/sso", d.ssoOffer)
	if d.cfg.SSO == nil {
		return
	}
	d.mux.HandleFunc("GET /ui/sso/callback", d.page)
	d.mux.HandleFunc("GET /ui/terminal", d.page)
	d.mux.HandleFunc("POST /ui/sso/begin", d.ssoBegin)
	d.mux.HandleFunc("POST /ui/sso/finish", d.ssoFinish)
	d.mux.HandleFunc("POST /ui/api/terminal", d.signedIn(d.terminal))
}

type ssoURL struct {
	URL string `json:"url"`
}

// ssoOffer tells the sign-in page whether there is single sign-on, and at which origin.
func (d *Dashboard) ssoOffer(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	if d.cfg.SSO == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	answer(w, r, ssoURL{d.cfg.SSO.HubURL()})
}

func (d *Dashboard) ssoBegin(w http.ResponseWriter, r *http.Request) {
	if err := sameOrigin(r); err != nil {
		d.fail(w, err)
		return
	}
	address, err := d.cfg.SSO.Begin(w, r)
	if err != nil {
		d.fail(w, refusal{err})
		return
	}
	answer(w, r, ssoURL{address})
}

func (d *Dashboard) ssoFinish(w http.ResponseWriter, r *http.Request) {
	var in struct{ Query string }
	err := sameOrigin(r)
	if err == nil {
		err = readJSON(r, &in)
	}
	if err != nil {
		d.fail(w, err)
		return
	}
	query, _ := url.ParseQuery(in.Query) // keeps the valid pairs; Finish reports what is missing
	token, err := d.cfg.SSO.Finish(w, r, query)
	if err != nil {
		d.fail(w, refusal{err})
		return
	}
	d.beginSession(w, r, token)
}

func (d *Dashboard) terminal(w http.ResponseWriter, r viewing) {
	var in struct {
		Code    string
		Confirm bool
	}
	if err := readJSON(r.Request, &in); err != nil {
		d.fail(w, err)
		return
	}
	t, err := d.cfg.SSO.Terminal(r.Context(), r.token, in.Code, in.Confirm)
	if err != nil {
		d.fail(w, refusal{err})
		return
	}
	answer(w, r.Request, t)
}

// endSession ends the request's session and, if that came from single sign-on, its token.
func (d *Dashboard) endSession(w http.ResponseWriter, r *http.Request) error {
	var err error
	if d.cfg.SSO != nil {
		read := r.Clone(r.Context())
		read.Method = http.MethodGet // the caller has checked the origin, and signing out needs no CSRF header
		if token, missing := d.cfg.Sessions.Token(read, false); missing == nil {
			err = d.cfg.SSO.SignOut(r.Context(), token)
		}
	}
	return errors.Join(err, d.cfg.Sessions.End(r.Context(), w, r))
}

// refusal is an ErrWrong that keeps its own text.
type refusal struct{ error }

func (r refusal) Unwrap() []error { return []error{r.error, ErrWrong} }
