package rollout_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

func TestMessagesAboutOneSite(t *testing.T) {
	policy := rollout.Policy{Waves: []rollout.Wave{{Name: "canary"}}, Halt: rollout.Halt{Failures: 1}, Deadline: time.Minute}
	undo := policy
	undo.Undo = true
	for _, row := range []struct {
		policy rollout.Policy
		site   rollout.Site
		want   string
	}{
		{policy, rollout.Site{Reachable: true}, "wave canary: 0 of 1 site settled, 0 changing, 1 to go"},
		{policy, rollout.Site{Told: true, Verdict: rollout.Failed}, "halted in wave canary: 1 of 1 site that answered failed"},
		{undo, rollout.Site{Told: true, Verdict: rollout.Healthy}, "undone: 1 of 1 site is back"},
	} {
		if got := rollout.Plan(row.policy, rollout.Status{}, []rollout.Site{row.site}, noon).Status.Message; got != row.want {
			t.Errorf("%s\nwant %s", got, row.want)
		}
	}
}
