package hub_test

import (
	"net/http"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/remedy"
)

func TestWhoeverMayPushCanEncrypt(t *testing.T) {
	for _, row := range []struct {
		name, role, region string
		want               int
	}{
		{"encrypt-admin", "admin", "", http.StatusOK},
		{"encrypt-admin-of-some", "admin", "south", http.StatusForbidden},
		{"encrypt-no-role", "", "", http.StatusForbidden},
	} {
		token := userToken(t, row.name, row.role, row.region).Token
		if code, body := call(t, shared.nobody, token, http.MethodGet, "/v1/secrets/recipient", nil); code != row.want {
			t.Errorf("%s: %d %s", row.name, code, body)
		}
	}
	if code, body := call(t, shared.nobody, "", http.MethodGet, "/v1/secrets/recipient", nil); code != http.StatusUnauthorized {
		t.Errorf("without a login: %d %s", code, body)
	}
}

func TestAddSiteLeavesNothingHalfDone(t *testing.T) {
	granted := rest.AnonymousClientConfig(shared.config)
	granted.BearerToken = userToken(t, "adds-sites", "admin", "").Token
	for _, row := range []struct {
		site, text, want string
		config           *rest.Config
	}{
		{site: "add-no-role", config: granted, want: "you may not create enrolment tokens"},
		{site: "add-bad-token", config: shared.config, text: "no token", want: "create its token"},
		{site: "add-works", config: shared.config},
	} {
		client, err := hubclient.New(row.config)
		if err != nil {
			t.Fatal(err)
		}
		site := &api.Site{TypeMeta: metav1.TypeMeta{APIVersion: api.InventoryVersion.String(), Kind: "Site"}}
		site.Name = row.site
		made, err := client.AddSite(t.Context(), site, hubapi.NewToken{Site: row.site, Text: row.text})
		_, lookup := client.Site(t.Context(), row.site)
		switch {
		case row.want == "":
			if err != nil || lookup != nil || made.Text == "" {
				t.Errorf("%s: %v; reading the site: %v", row.site, err, lookup)
			}
		case err == nil || !strings.Contains(err.Error(), row.want) || !apierrors.IsNotFound(lookup):
			t.Errorf("%s: %v (%s); reading the site: %v", row.site, err, remedy.Of(err), lookup)
		}
	}
}
