package sso

import (
	"strings"
	"testing"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/atollhq/atoll/internal/remedy"
)

func TestOnlyGoogleIsAskedForConsent(t *testing.T) {
	for name, row := range map[string]struct{ issuer, scopes, configured, want string }{
		"Google by its issuer": {googleIssuer, "", "", "consent"},
		"Google by its scopes": {"", "openid email profile", "select_account", "select_account consent"},
		"Google with consent":  {googleIssuer, "", "consent", "consent"},
		"Entra ID":             {"", "openid profile email offline_access", "", ""},
		"Okta":                 {"", "openid email profile address phone offline_access groups", "login", "login"},
		"no announced scopes":  {},
	} {
		if got := choosePrompt(Settings{Issuer: row.issuer, Prompt: row.configured}, strings.Fields(row.scopes)); got != row.want {
			t.Errorf("%s: prompt is %q, want %q", name, got, row.want)
		}
	}
}

func TestEntraNeedsATenant(t *testing.T) {
	err := new(provider).explainDiscovery(&oidc.IssuerMismatchError{Discovered: "https://id.example/{tenantid}/v2.0"})
	if !strings.Contains(remedy.Of(err), "your tenant's ID") {
		t.Errorf("%v; try: %s", err, remedy.Of(err))
	}
}
