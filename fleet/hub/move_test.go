package hub_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
)

// The hub plays both parts: it describes one of its sites, and expects that site under another name.
func TestHubComparesAnArrivingSiteWithItsRelease(t *testing.T) {
	joinShop(t, "leaver", "moves")
	c := fleetClone(t, "mia")
	c.commit("a till", map[string]string{"moves-till/app.yaml": "targets: [{sites: moves=yes}]\n", "moves-till/m.yaml": keptMap("moves-till", "one")})
	release := c.release()
	awaitRelease(t, "leaver", release)
	var from, to hubapi.MoveState
	admin(t, http.MethodGet, "/v1/sites/leaver/move", nil, &from)
	if from.Obstacle != nil || len(from.Site.Apps) != 1 || from.Hub != shared.url {
		t.Fatalf("%+v", from)
	}
	const path = "/v1/sites/comer/move"
	request := hubapi.NewArrival{From: "https://old.example", Epoch: 1, Site: *from.Site}
	request.Site.Object.Name = "comer"
	for _, p := range []*person{signIn(t, "move-editor", "atoll-fleet-editor"), grantee(t, "move-operator", "operator", "", "")} {
		if code, body := call(t, p.client, p.token.Token, http.MethodPut, path+"/arrival", request); code != http.StatusForbidden {
			t.Errorf("%s: %d %s", p.token.User, code, body)
		}
	}
	eventually(t, "the approval of "+release, func() string {
		if code, body := call(t, shared.http, "", http.MethodPut, path+"/arrival", request); code != http.StatusOK {
			return body
		}
		return ""
	})
	if admin(t, http.MethodGet, path, nil, &to); to.Arrival.Arrived || to.Site.Object.Status.Phase != api.PhasePending {
		t.Errorf("%+v", to)
	}
	request.Site.Object.Labels = nil
	if _, body := call(t, shared.http, "", http.MethodPut, path+"/arrival", request); !strings.Contains(body, "app moves-till would be removed") {
		t.Errorf("without the label: %s", body)
	}
	admin(t, http.MethodDelete, path+"/arrival", nil, nil)
	if _, body := call(t, shared.http, "", http.MethodGet, path, nil); strings.Contains(body, "comer") {
		t.Errorf("after the cancellation: %s", body)
	}
}
