package sso

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

// A user signs in, and confirms the code of a terminal.
func TestRecorderLogins(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/logins.jsonl")})
	recorder.Must(t, err)
	ctx := t.Context()
	s := &Service{cfg: Config{Store: rows, Audit: func(string, string, ...any) {}, Now: func() time.Time { return recorder.Time }}}
	s.cfg.Issuer, s.cfg.Lifetime = "https://login.example", time.Hour
	token, err := s.create(ctx, Identity{User: "ann", Groups: []string{"tills"}}, answer{refreshToken: "refresh"})
	recorder.Must(t, err)
	l, _, err := s.open(ctx, token)
	recorder.Must(t, err)
	recorder.Must(t, s.change(ctx, l.ID, func(l *login) error {
		*l = recorder.Fill(*l)
		return nil
	}))
	answer := httptest.NewRecorder()
	s.serveCode(answer, httptest.NewRequest(http.MethodPost, "/", nil))
	var asked struct{ Code string }
	recorder.Must(t, json.Unmarshal(answer.Body.Bytes(), &asked))
	_, err = s.Terminal(ctx, token, asked.Code, true)
	recorder.Must(t, err)
	recorder.Save(t, "hub/login-token", []byte(token))
	recorder.Save(t, "hub/login-code.json", answer.Body.Bytes())
}
