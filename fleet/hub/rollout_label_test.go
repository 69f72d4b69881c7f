package hub_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
)

func TestARolloutWithoutAppsHasTheReleaseLabel(t *testing.T) {
	f := newBusyFleet(t, "label", "{}")
	defer f.close()
	f.strategy = oneCanary
	open := awaitRollout(t, f.push("a", "2"), api.RolloutAwaitingApproval).Name
	empty := f.push("", "")
	if r := getRollout(t, empty); len(r.Spec.Apps) > 0 || r.Labels[hubapi.LabelRelease] != empty || r.Labels[hubapi.LabelEmptyRelease] != empty {
		t.Fatalf("apps %v, labels %v", r.Spec.Apps, r.Labels)
	}
	const released = "/v1.37.3+atoll1 (linux/amd64) kubernetes/cb6f671"
	for _, client := range []struct {
		agent, kubectl string
		listed         bool
	}{
		{"kubectl/v1.37.0", "kubectl get", true}, {"atoll" + released, "kubectl get", true}, {"python-requests/2.32", "", true},
		{"atoll" + released, "", false}, {"renamed" + released, "", false},
	} {
		for _, selector := range []string{hubapi.LabelRelease, hubapi.LabelRelease + "=" + empty} {
			path := "/apis/" + api.GroupVersion.String() + "/rollouts?labelSelector=" + url.QueryEscape(selector)
			header := http.Header{"User-Agent": {client.agent}, "Kubectl-Command": {client.kubectl}}
			answer := ask(t, f.token(), http.MethodGet, path, header)
			body := bodyOf(t, answer)
			if answer.StatusCode != http.StatusOK || strings.Contains(body, hubapi.LabelEmptyRelease+`":"`+empty) != client.listed {
				t.Errorf("%+v selects %s: %d %.300s", client, selector, answer.StatusCode, body)
			}
		}
	}
	expectCommand(t, 0, open, "rollout", "promote", open, "--reason", "fine")
	awaitRollout(t, open, api.RolloutDone)
}
