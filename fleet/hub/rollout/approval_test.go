package rollout_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

// After its upgrade, an outdated site gets what finished rollouts have brought.
func TestAnApprovalIsAskedForOutdatedSites(t *testing.T) {
	for _, wave := range []int{0, 1, rollout.Later} {
		sites := []rollout.Site{{Wave: wave, Held: true, Outdated: true}}
		for promoted, want := range []rollout.State{rollout.AwaitingApproval, rollout.Done} {
			policy := rollout.Policy{Waves: []rollout.Wave{{Approval: true}, {}}, Promote: promoted}
			if status := rollout.Plan(policy, rollout.Status{}, sites, time.Now()).Status; status.State != want {
				t.Errorf("a site in wave %d, with %d waves approved: %s, %s", wave, promoted, status.State, status.Message)
			}
		}
	}
}
