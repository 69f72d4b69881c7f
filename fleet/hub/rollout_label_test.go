package hub_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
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
	const ofReleasedCLI = "&limit=2500&timeout=30s"
	for _, client := range []struct {
		agent, query string
		listed       bool
	}{
		{"kubectl/v1.37.0", "&limit=500", true}, {"operator/v0.0.0", ofReleasedCLI, true}, {"Go-http-client/1.1", "", true},
		{"Go-http-client/1.1", ofReleasedCLI, false},
	} {
		for _, selector := range []string{hubapi.LabelRelease, hubapi.LabelRelease + "=" + empty} {
			path := "/apis/" + api.GroupVersion.String() + "/rollouts?labelSelector=" + url.QueryEscape(selector) + client.query
			answer := ask(t, f.token(), http.MethodGet, path, http.Header{"User-Agent": {client.agent}})
			body := bodyOf(t, answer)
			if answer.StatusCode != http.StatusOK || strings.Contains(body, hubapi.LabelEmptyRelease+`":"`+empty) != client.listed {
				t.Errorf("%+v selects %s: %d %.300s", client, selector, answer.StatusCode, body)
			}
		}
	}
	expectCommand(t, 0, open, "rollout", "promote", open, "--reason", "fine")
	awaitRollout(t, open, api.RolloutDone)
}
