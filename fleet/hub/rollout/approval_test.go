package rollout_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

// After its upgrade, an outdated site gets what finished rollouts have brought.
func TestAnApprovalIsAskedForOutdatedSites(t *testing.T) {
	sites := []rollout.Site{{Wave: 0, Held: true, Outdated: true}, {Wave: 1, Held: true, Outdated: true}}
	for promoted, want := range []rollout.State{rollout.AwaitingApproval, rollout.Done} {
		policy := rollout.Policy{Waves: []rollout.Wave{{Approval: true}, {}}, Promote: promoted}
		if status := rollout.Plan(policy, rollout.Status{}, sites, time.Now()).Status; status.State != want {
			t.Errorf("with %d waves approved: %s, %s", promoted, status.State, status.Message)
		}
	}
}
