package dashboard

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
)

// Names of what a browser sends.
const (
	// CookieName has a prefix that browsers hold to its word: Secure, for this host alone, for all paths.
	CookieName = "__Host-atoll"
	// HeaderCSRF carries the session's word, which a page of another origin does not know, and could not send if it did.
	HeaderCSRF = "Atoll-Csrf"
)

// SessionFor is how long a session lasts that nobody uses. Its token may end it before.
const SessionFor = 7 * 24 * time.Hour

// SessionStore keeps small texts by name. Errors: ErrNotFound.
type SessionStore interface {
	Get(ctx context.Context, name string) ([]byte, error)
	Put(ctx context.Context, name string, body []byte) error
	Delete(ctx context.Context, name string) error
	// All returns the texts; it is asked seldom.
	All(ctx context.Context) ([][]byte, error)
}

// Sessions turn a browser's cookie into the token with which a person signed in. What is kept is of no use to who reads it: a session is
// stored under the hash of the cookie, and the token in it is encrypted with a key that is made of the cookie.
type Sessions struct {
	store SessionStore
	now   func() time.Time

	mu    sync.Mutex
	swept time.Time
}

// NewSessions makes sessions. now is the clock; time.Now when nil.
func NewSessions(store SessionStore, now func() time.Time) *Sessions {
	if now == nil {
		now = time.Now
	}
	return &Sessions{store: store, now: now}
}

// session is what is kept.
type session struct {
	Name    string    `json:"name"` // under which it is kept
	Sealed  []byte    `json:"sealed"`
	Expires time.Time `json:"expires"`
}

// derive makes a key for one purpose of a cookie.
func derive(cookie, purpose string) []byte {
	mac := hmac.New(sha256.New, []byte(cookie))
	mac.Write([]byte(purpose))
	return mac.Sum(nil)
}

func sealer(cookie string) (cipher.AEAD, error) {
	block, err := aes.NewCipher(derive(cookie, "token"))
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func nameOf(cookie string) string {
	return hex.EncodeToString(derive(cookie, "name"))
}

// csrfOf is the word that goes with a session.
func csrfOf(cookie string) string {
	return base64.RawURLEncoding.EncodeToString(derive(cookie, "csrf")[:18])
}

// Begin starts a session for a token that has just been checked, and gives the browser its cookie.
func (s *Sessions) Begin(ctx context.Context, w http.ResponseWriter, token string) (csrf string, err error) {
	random := make([]byte, 32)
	_, _ = rand.Read(random) // never fails
	cookie := base64.RawURLEncoding.EncodeToString(random)
	seal, err := sealer(cookie)
	if err != nil {
		return "", err
	}
	one := session{Name: nameOf(cookie), Sealed: seal.Seal(nil, nil, []byte(token), nil), Expires: s.now().Add(SessionFor).UTC()}
	body, err := json.Marshal(one)
	if err != nil {
		return "", err
	}
	if err := s.store.Put(ctx, one.Name, body); err != nil {
		return "", fmt.Errorf("keep the session: %w", err)
	}
	s.sweep(ctx)
	http.SetCookie(w, newCookie(cookie, int(SessionFor/time.Second)))
	return csrfOf(cookie), nil
}

func newCookie(value string, maxAge int) *http.Cookie {
	return &http.Cookie{Name: CookieName, Value: value, Path: "/", MaxAge: maxAge, Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode}
}

// Extend keeps a session from ending that is in use: a screen on a wall has nobody who signs in again. It does something once half of the time is over.
func (s *Sessions) Extend(w http.ResponseWriter, r *http.Request) error {
	c, err := r.Cookie(CookieName)
	if err != nil {
		return ErrNobody
	}
	name := nameOf(c.Value)
	body, err := s.store.Get(r.Context(), name)
	if err != nil {
		return fmt.Errorf("look up the session: %w", err)
	}
	var one session
	if err := json.Unmarshal(body, &one); err != nil {
		return fmt.Errorf("read the session: %w", err)
	}
	if one.Expires.Sub(s.now()) > SessionFor/2 {
		return nil
	}
	one.Expires = s.now().Add(SessionFor).UTC()
	if body, err = json.Marshal(one); err != nil {
		return err
	}
	if err := s.store.Put(r.Context(), name, body); err != nil {
		return fmt.Errorf("keep the session: %w", err)
	}
	http.SetCookie(w, newCookie(c.Value, int(SessionFor/time.Second)))
	return nil
}

// sweep removes sessions that are over, at most once an hour. What it cannot remove it tries again.
func (s *Sessions) sweep(ctx context.Context) {
	s.mu.Lock()
	due := s.now().Sub(s.swept) > time.Hour
	if due {
		s.swept = s.now()
	}
	s.mu.Unlock()
	if !due {
		return
	}
	all, err := s.store.All(ctx)
	if err != nil {
		return
	}
	for _, body := range all {
		var one session
		if json.Unmarshal(body, &one) == nil && s.now().After(one.Expires) {
			_ = s.store.Delete(ctx, one.Name)
		}
	}
}

// End ends the session of a request and takes the cookie away.
func (s *Sessions) End(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	http.SetCookie(w, newCookie("", -1))
	c, err := r.Cookie(CookieName)
	if err != nil {
		return nil // there is none
	}
	if err := s.store.Delete(ctx, nameOf(c.Value)); err != nil && !errors.Is(err, ErrNotFound) {
		return fmt.Errorf("end the session: %w", err)
	}
	return nil
}

// Token returns the token of a request's session. Requests that may have been made by another origin's page are refused. strict wants the
// word of the session also for requests that only read: for answers that this program did not make itself and no browser may open as a page.
// Errors: ErrNobody, ErrForbidden.
func (s *Sessions) Token(r *http.Request, strict bool) (string, error) {
	c, err := r.Cookie(CookieName)
	if err != nil || c.Value == "" {
		return "", ErrNobody
	}
	if err := sameOrigin(r); err != nil {
		return "", err
	}
	if strict || !reads(r) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get(HeaderCSRF)), []byte(csrfOf(c.Value))) != 1 {
			return "", fmt.Errorf("%w: the header %s is missing or of another session", ErrForbidden, HeaderCSRF)
		}
	}
	body, err := s.store.Get(r.Context(), nameOf(c.Value))
	if errors.Is(err, ErrNotFound) {
		return "", ErrNobody
	}
	if err != nil {
		return "", fmt.Errorf("look up the session: %w", err)
	}
	var one session
	if err := json.Unmarshal(body, &one); err != nil {
		return "", fmt.Errorf("read the session: %w", err)
	}
	if s.now().After(one.Expires) {
		return "", ErrNobody
	}
	seal, err := sealer(c.Value)
	if err != nil {
		return "", err
	}
	token, err := seal.Open(nil, nil, one.Sealed, nil)
	if err != nil {
		return "", ErrNobody
	}
	return string(token), nil
}

// reads tells whether a request changes nothing. An upgrade opens a way to anything.
func reads(r *http.Request) bool {
	return (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.Header.Get("Upgrade") == ""
}

// sameOrigin refuses requests that a browser marks as another origin's. Requests that change something must be marked as ours. The browser's own word
// decides where there is one: behind a proxy the host of a request may be another than that of the page.
func sameOrigin(r *http.Request) error {
	origin, ours := r.Header.Get("Origin"), false
	switch r.Header.Get("Sec-Fetch-Site") {
	case "same-origin":
		return nil
	case "", "none": // none: a person typed the address
	default:
		return fmt.Errorf("%w: a page of another site asked", ErrForbidden)
	}
	if origin != "" {
		u, err := url.Parse(origin)
		if err != nil || u.Scheme != "https" || !strings.EqualFold(u.Host, r.Host) {
			return fmt.Errorf("%w: a page of %q asked", ErrForbidden, origin)
		}
		ours = true
	}
	if !ours && !reads(r) {
		return fmt.Errorf("%w: the request does not say which page made it", ErrForbidden)
	}
	return nil
}
