package ui

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestSessionOfARelease(t *testing.T) {
	rows := sitestest.Recorded(t, "fe72cdf/hub/session.jsonl")
	signedIn := time.Date(2026, time.December, 24, 9, 30, 0, 0, time.UTC)
	r := httptest.NewRequest(http.MethodGet, "/ui/api/session", nil)
	r.Header.Set("Cookie", string(releasedtest.Read(t, "fe72cdf/hub/session-cookie")))
	token, err := dashboard.NewSessions(sessionStore{rows.Store}, func() time.Time { return signedIn }).Token(r, false)
	if err != nil || token != "atollu_token" {
		t.Errorf("the cookie stands for the token %q, %v", token, err)
	}
}
