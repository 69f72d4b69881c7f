package hub_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/link/siterekey"
)

func TestOnlyAnAdminOrdersARekey(t *testing.T) {
	const path = "/v1/sites/robbed/rekey"
	joinShop(t, "robbed", "robbed")
	awaitPhase := func(phase string) {
		t.Helper()
		eventually(t, "the phase "+phase, func() string {
			if _, body := call(t, shared.http, "", http.MethodGet, "/apis/inventory.atoll.dev/v1alpha1/sites/robbed", nil); !strings.Contains(body, `"phase":"`+phase+`"`) {
				return body
			}
			return ""
		})
	}
	awaitPhase("Connected")
	request := siterekey.Request{Reason: "stolen"}
	for _, p := range []*person{signIn(t, "rekey-editor", "atoll-fleet-editor"), grantee(t, "rekey-operator", "operator", "", "")} {
		if code, body := call(t, p.client, p.token.Token, http.MethodPost, path, request); code != http.StatusForbidden {
			t.Errorf("%s: %d %s", p.token.User, code, body)
		}
	}
	for want, bad := range map[string]siterekey.Request{
		"needs a reason": {}, "not a code": {Reason: "x", Code: "1"}, "has no node n9": {Reason: "x", Without: []string{"n9"}},
	} {
		if _, body := call(t, shared.http, "", http.MethodPost, path, bad); !strings.Contains(body, want) {
			t.Errorf("%+v: %s", bad, body)
		}
	}
	var st siterekey.Status
	admin(t, http.MethodPost, path, siterekey.Request{Reason: "x", DryRun: true}, nil)
	if admin(t, http.MethodGet, path, nil, &st); st.Phase != "" {
		t.Errorf("after refusals and a dry run: %+v", st)
	}
	p := grantee(t, "rekey-admin", "admin", "", "")
	if code, body := call(t, p.client, p.token.Token, http.MethodPost, path, request); code != http.StatusOK {
		t.Fatalf("an admin: %d %s", code, body)
	}
	if admin(t, http.MethodGet, path, nil, &st); st.Phase != siterekey.Ordered || st.Order.By != "rekey-admin" {
		t.Errorf("after the order: %+v", st)
	}
	awaitPhase("Revoked")
}
