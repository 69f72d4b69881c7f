package hub_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/contract/hosts"
)

func TestHostUpdateMovesInWavesAndHalts(t *testing.T) {
	const path = "/apis/fleet.atoll.dev/v1alpha1/hostupdates"
	var shops []*shop
	for i := range 3 {
		shops = append(shops, joinShop(t, fmt.Sprint("patched-", i), "patched"))
		awaitPhase(t, shops[i].id.Site, "Connected")
	}
	u := api.HostUpdate{
		TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "HostUpdate"}, ObjectMeta: metav1.ObjectMeta{Name: "january"},
		Spec: api.HostUpdateSpec{
			Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"patched": "yes"}}, Reason: "patches",
			Waves: []api.Wave{{Count: 1}}, AtOnce: 2, Halt: &api.HaltRule{Failures: 1},
		},
	}
	regional := grantee(t, "host-operator", "operator", "north", "atoll-fleet-editor")
	if code, body := call(t, regional.client, regional.token.Token, http.MethodPost, path, u); code != http.StatusForbidden {
		t.Fatalf("the operator of another region: %d %s", code, body)
	}
	admin(t, http.MethodPost, path, u, &u)
	patch := func(spec string) error {
		_, err := kinds.Client[api.HostUpdate](shared.objects).Patch(t.Context(), u.Name, types.MergePatchType, []byte(`{"spec":`+spec+`}`), metav1.PatchOptions{})
		return err
	}
	await := func(state string, orders int) (ordered []*shop) {
		t.Helper()
		eventually(t, fmt.Sprintf("%s with %d orders", state, orders), func() string {
			if ordered = nil; state != "" {
				admin(t, http.MethodGet, path+"/january", nil, &u)
			}
			for _, s := range shops {
				var w wire.Welcome
				if err := s.ask(t.Context(), http.MethodPost, wire.PathHello, s.hello(), &w); err != nil {
					return err.Error()
				} else if w.HostUpdate != nil {
					ordered = append(ordered, s)
				}
			}
			if len(ordered) != orders || (state != "" && u.Status.Rollout.State != state) {
				return fmt.Sprintf("%d orders, %+v", len(ordered), u.Status)
			}
			return ""
		})
		return ordered
	}
	canary := await(api.RolloutRunning, 1)[0]
	report := wire.Report{Epoch: 1, HostUpdate: &wire.HostProgress{ID: string(u.UID), State: hosts.Failed, Text: "no\nmirror"}}
	if err := canary.ask(t.Context(), http.MethodPost, wire.PathReport, report, &wire.Received{}); err != nil {
		t.Fatal(err)
	}
	if await(api.RolloutHalted, 0); u.Status.Sites[0] != (api.HostUpdateSite{Name: canary.id.Site, State: hosts.Failed, Message: "no mirror"}) {
		t.Errorf("the failed site is not named: %+v", u.Status.Sites)
	}
	if err := patch(`{"allowDowntime":true}`); err == nil || !strings.Contains(err.Error(), "only hold, promote and reason") {
		t.Errorf("a change without effect: %v", err)
	}
	if err := patch(`{"hold":false}`); err != nil {
		t.Fatal(err)
	}
	await(api.RolloutRunning, 2)
	admin(t, http.MethodDelete, path+"/january", nil, nil)
	await("", 0)
}
