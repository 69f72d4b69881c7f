package rollout_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

func TestAHoldShowsAfterTheRolloutIsDone(t *testing.T) {
	for held, want := range map[bool]string{false: "given to all sites: ", true: "held after it was done"} {
		policy := rollout.Policy{Waves: make([]rollout.Wave, 1), Hold: held}
		status := rollout.Plan(policy, rollout.Status{State: rollout.Done}, nil, time.Now()).Status
		if status.State != rollout.Done || !strings.HasPrefix(status.Message, want) {
			t.Errorf("held %t: %s, %s", held, status.State, status.Message)
		}
	}
}
