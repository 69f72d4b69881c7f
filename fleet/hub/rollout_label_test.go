package hub_test

import (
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
	expectCommand(t, 0, open, "rollout", "promote", open, "--reason", "fine")
	awaitRollout(t, open, api.RolloutDone)
}
