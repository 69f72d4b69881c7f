package sso

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/ssoapi"
	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// The browser's token and the terminal's code must both still lead to the login and its refresh token.
func TestLoginOfARelease(t *testing.T) {
	ctx, rows := t.Context(), sitestest.Recorded(t, "882947c5/hub/logins.jsonl")
	signedIn := time.Date(2026, time.December, 24, 9, 30, 0, 0, time.UTC)
	s := &Service{cfg: Config{Store: rows.Store, Now: func() time.Time { return signedIn }}}
	s.cfg.Issuer = "https://login.example"
	var code ssoapi.Code
	checktest.NoError(t, json.Unmarshal(releasedtest.Read(t, "882947c5/hub/login-code.json"), &code))
	waiting := checktest.Must(s.terminal(ctx, code.Code))
	rows.Whole(kindTerminal, waiting.Code, waiting)

	for _, token := range []string{string(releasedtest.Read(t, "882947c5/hub/login-token")), checktest.Must(s.collect(ctx, code)).Token} {
		l, key, err := s.open(ctx, token)
		checktest.NoError(t, err)
		rows.Whole(kindLogin, l.ID, l)
		if refresh, _ := unseal(key, l.RefreshToken); l.User != "ann" || refresh != "refresh" {
			t.Errorf("the login is of %q, with the refresh token %q", l.User, refresh)
		}
	}
}
