package sso

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	attemptCookie = "__Host-atoll-sso"
	attemptFor    = 15 * time.Minute
)

// attempt is the secret of one sign-in. Only the browser keeps it, in a cookie; state, nonce and PKCE verifier derive
// from it. So an anonymous visitor makes the hub store nothing.
type attempt string

func newAttempt() attempt { return attempt(rand.Text() + rand.Text()) }

func (a attempt) derive(purpose string) string {
	mac := hmac.New(sha256.New, []byte(a))
	mac.Write([]byte(purpose))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

func (a attempt) state() string    { return a.derive("state") }
func (a attempt) nonce() string    { return a.derive("nonce") }
func (a attempt) verifier() string { return a.derive("verifier") }

// setAttempt can use SameSite=Strict because the callback is a static page, whose script then calls Finish.
func setAttempt(w http.ResponseWriter, a attempt, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: attemptCookie, Value: string(a), Path: "/", MaxAge: maxAge, Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
}

// HubURL is the origin at which a sign-in must begin, because the provider returns the browser there.
func (s *Service) HubURL() string { return s.cfg.HubURL }

// Begin starts a sign-in and returns the provider's URL for the browser.
func (s *Service) Begin(w http.ResponseWriter, r *http.Request) (string, error) {
	a := newAttempt()
	address, err := s.provider.begin(r.Context(), a)
	if err != nil {
		return "", err
	}
	setAttempt(w, a, int(attemptFor/time.Second))
	return address, nil
}

// Finish takes the query with which the provider sent the browser back, and returns the token of a new login.
func (s *Service) Finish(w http.ResponseWriter, r *http.Request, query url.Values) (string, error) {
	cookie, err := r.Cookie(attemptCookie)
	if err != nil || cookie.Value == "" || !hmac.Equal([]byte(attempt(cookie.Value).state()), []byte(query.Get("state"))) {
		return "", remedy.Wrap(errors.New("this sign-in is too old, or was not the last one begun in this browser"), "sign in again")
	}
	setAttempt(w, "", -1)
	if code := query.Get("error"); code != "" {
		try := "check that your account is assigned to the hub's client at the provider"
		if code == "invalid_scope" {
			try = "allow the scopes at the provider, or choose others with --sso-scope"
		}
		return "", remedy.Wrap(fmt.Errorf("the identity provider refuses the sign-in: %s", excerpt(code+" "+query.Get("error_description"))), "%s", try)
	}
	a, err := s.provider.exchange(r.Context(), query.Get("code"), attempt(cookie.Value))
	var who Identity
	if err == nil {
		who, err = a.claims.identity(s.cfg.Settings)
	}
	if err != nil {
		s.cfg.Log.Warn("a sign-in failed", "err", err, "try", remedy.Of(err))
		return "", err
	}
	if !s.cfg.HasAccess(who) {
		err := a.claims.explainNoAccess(s.cfg.Settings, who)
		s.cfg.Audit("sso.refused", who.User, "reason", err.Error())
		return "", err
	}
	return s.create(r.Context(), who, a)
}
