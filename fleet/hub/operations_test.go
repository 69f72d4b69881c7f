package hub_test

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/hosts"
)

func TestAHaltedHostUpdateKeepsToGrants(t *testing.T) {
	dropEarlierSites(t)
	dunes, fjord := simulateRegion(t, "dunes"), simulateRegion(t, "fjord")
	operator, viewer := grantee(t, "halt-operator", "operator", "dunes", ""), grantee(t, "halt-viewer", "viewer", "dunes", "")
	outsider, editor := grantee(t, "halt-outsider", "operator", "steppe", ""), signIn(t, "halt-editor", "atoll-fleet-editor")
	makeSite(t, "fjord-unborn", "fjord")
	expect := func(p *person, method, path string, in any, wantCode int, want string) {
		t.Helper()
		code, body, _ := p.ask(method, path, in, p.own()...)
		if code != wantCode || !strings.Contains(body, want) || (p != editor && strings.Contains(body, "fjord")) {
			t.Errorf("%s %s for %s: %d %s", method, path, p.token.User, code, body)
		}
	}

	u := api.HostUpdate{
		TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "HostUpdate"}, ObjectMeta: metav1.ObjectMeta{Name: "february"},
		Spec: api.HostUpdateSpec{Selector: &metav1.LabelSelector{}, Reason: "for fjord too", Waves: []api.Wave{{Count: 2}}, Halt: &api.HaltRule{Failures: 2}},
	}
	admin(t, http.MethodPost, "/apis/fleet.atoll.dev/v1alpha1/hostupdates", u, &u)
	var list alertapi.List
	failed := wire.Report{HostUpdate: &wire.HostProgress{ID: string(u.UID), State: hosts.Failed, Text: "no mirror"}}
	checktest.Eventually(t, "the alert", func() bool {
		checktest.NoError(t, dunes.Report(t.Context(), "dunes-00000", failed))
		checktest.NoError(t, fjord.Report(t.Context(), "fjord-00000", failed))
		admin(t, http.MethodGet, "/v1/alerts?type=HostUpdateHalted", nil, &list)
		return len(list.Alerts) == 1 && list.Alerts[0].Sites == 2
	})
	expect(editor, http.MethodGet, "/v1/host-updates/february", nil, http.StatusOK, `"counts":{"Failed":2,"Skipped":1}`)
	expect(viewer, http.MethodGet, "/v1/host-updates/february", nil, http.StatusOK, `"sites":[{"name":"dunes-00000","state":"Failed","message":"no mirror"}]`)
	expect(viewer, http.MethodGet, "/v1/host-updates", nil, http.StatusOK, `"counts":{"Failed":1}`)
	expect(viewer, http.MethodGet, "/ui/api/board", nil, http.StatusOK, "february has halted after failing at 1 site")
	expect(viewer, http.MethodGet, "/v1/alerts?sites=region%3Dfjord", nil, http.StatusOK, `"alerts":[]`)
	expect(viewer, http.MethodGet, "/v1/alerts?sites=%3D%3D", nil, http.StatusBadRequest, "read the selector")
	expect(outsider, http.MethodGet, "/v1/host-updates", nil, http.StatusOK, `"items":[]`)
	expect(outsider, http.MethodGet, "/v1/host-updates/february", nil, http.StatusNotFound, "no host update")
	expect(outsider, http.MethodGet, "/ui/api/board", nil, http.StatusOK, `"firing":0`)

	ack, why := "/v1/alerts/"+list.Alerts[0].ID+"/acknowledge", alertapi.Acknowledge{Reason: "the mirror is being repaired"}
	expect(outsider, http.MethodPost, ack, why, http.StatusNotFound, "no alert")
	expect(viewer, http.MethodPost, ack, why, http.StatusForbidden, "role operator")
	expect(operator, http.MethodPost, ack, alertapi.Acknowledge{Reason: " \n"}, http.StatusBadRequest, "needs a reason")
	expect(operator, http.MethodPost, ack, why, http.StatusOK, `"by":"halt-operator"`)
	expect(viewer, http.MethodGet, "/v1/alerts?type=HostUpdateHalted&unacknowledged=true", nil, http.StatusOK, `"alerts":[]`)
	expect(editor, http.MethodGet, "/v1/alerts?type=HostUpdateHalted&unacknowledged=true", nil, http.StatusOK, "february")

	cancel := map[string]string{"action": "cancel", "reason": "another day"}
	expect(operator, http.MethodPost, "/v1/host-updates/february", cancel, http.StatusForbidden, "not allowed")
	expect(editor, http.MethodPost, "/v1/host-updates/february", map[string]string{"action": "pause", "reason": "a typo"}, http.StatusBadRequest, "no action")
	expect(editor, http.MethodPost, "/v1/host-updates/february", cancel, http.StatusNoContent, "")
	checktest.Eventually(t, "the end of the alert", func() bool {
		admin(t, http.MethodGet, "/v1/alerts", nil, &list)
		return !slices.ContainsFunc(list.Alerts, func(a alertapi.Alert) bool { return a.Type == alertapi.HostUpdateHalted })
	})
	log := checktest.Must(os.ReadFile(filepath.Join(shared.dir, "audit-fleet.log")))
	for _, event := range []string{`"alert.acknowledge","user":"halt-operator".*being repaired`, `"hostupdate.cancel","user":"halt-editor".*another day`} {
		if !regexp.MustCompile(event).Match(log) {
			t.Errorf("the audit log lacks %s", event)
		}
	}
}
