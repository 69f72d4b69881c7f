package rollout_test

import (
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

func TestStaging(t *testing.T) {
	now := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	hourAgo, longAgo := now.Add(-time.Hour), now.Add(-rollout.LongestWait-time.Hour)
	var (
		fresh    = rollout.Site{}
		healthy  = rollout.Site{Told: true, Verdict: rollout.Healthy}
		windowed = rollout.Site{Queue: true}
		closed   = rollout.Site{Stage: rollout.Staged, Blocked: true}
		ready    = rollout.Site{Stage: rollout.Staged}
		held     = rollout.Site{Stage: rollout.Staged, Blocked: true, Postponed: hourAgo}
		heldLong = rollout.Site{Stage: rollout.Staged, Blocked: true, Postponed: longAgo}
		loading  = rollout.Site{Told: true, Stage: rollout.Staging, Queue: true, ToldAt: now.Add(-time.Minute)}
		slow     = rollout.Site{Told: true, Stage: rollout.Staging, Queue: true, ToldAt: now.Add(-24 * time.Hour)}
		missed   = rollout.Site{Told: true, Stage: rollout.Staged, Queue: true, ToldAt: hourAgo}
	)
	for _, row := range []struct {
		name        string
		canaries    []rollout.Site // one further site is in the second wave
		state       rollout.State
		wave        int
		tell, queue []int
	}{
		{"queued sites take no slot", []rollout.Site{windowed, windowed, fresh}, rollout.Running, 0, []int{2}, []int{0, 1}},
		{"staged sites go one at a time", []rollout.Site{closed, ready, ready}, rollout.Running, 0, []int{1}, nil},
		{"a wave waits for a window", []rollout.Site{healthy, closed}, rollout.Running, 0, nil, nil},
		{"a site without windows stages in its slot", []rollout.Site{loading, fresh}, rollout.Running, 0, nil, nil},
		{"a slow download loses its slot and does not fail", []rollout.Site{slow, fresh}, rollout.Running, 0, []int{1}, []int{0}},
		{"a site whose window has closed is queued again", []rollout.Site{missed, fresh}, rollout.Running, 0, []int{1}, []int{0}},
		{"a hold blocks nothing", []rollout.Site{healthy, held}, rollout.Running, 1, []int{2}, nil},
		{"a hold is no evidence", []rollout.Site{held}, rollout.Waiting, 0, nil, nil},
		{"a hold is waited for no longer than a week", []rollout.Site{heldLong}, rollout.Running, 1, []int{1}, nil},
		{"one app fails while another waits", []rollout.Site{{Stage: rollout.Staged, Blocked: true, Verdict: rollout.RolledBack}}, rollout.Halted, 0, nil, nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			sites := append(slices.Clone(row.canaries), rollout.Site{Wave: 1})
			for i := range sites {
				sites[i].Reachable, sites[i].Since = true, longAgo
			}
			policy := rollout.Policy{Waves: []rollout.Wave{{AtOnce: 1}, {}}, Halt: rollout.Halt{Failures: 1}, Deadline: 10 * time.Minute}
			got := rollout.Plan(policy, rollout.Status{}, sites, now)
			if got.Status.State != row.state || got.Status.Wave != row.wave || !slices.Equal(got.Tell, row.tell) || !slices.Equal(got.Queue, row.queue) {
				t.Errorf("%s in wave %d, tell %v, queue %v: %s", got.Status.State, got.Status.Wave, got.Tell, got.Queue, got.Status.Message)
			}
		})
	}
}

func TestResumeForgivesASiteThatCannotStage(t *testing.T) {
	now := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	hourAgo := now.Add(-time.Hour)
	inTurn := rollout.Site{Reachable: true, Since: hourAgo, Told: true, ToldAt: hourAgo, Verdict: rollout.Failing}
	withheld := rollout.Site{Reachable: true, Since: hourAgo, Stage: rollout.Staging, Verdict: rollout.Failing}
	next := rollout.Site{Reachable: true, Since: hourAgo}
	policy := rollout.Policy{Waves: []rollout.Wave{{AtOnce: 1}}, Halt: rollout.Halt{Failures: 1}, Deadline: 10 * time.Minute}

	var status rollout.Status
	for _, step := range []struct {
		name     string
		hold     bool
		site     rollout.Site
		state    rollout.State
		failures int
	}{
		{"the site fails in its turn", false, inTurn, rollout.Halted, 1},
		{"the halt withholds the release", true, withheld, rollout.Halted, 1},
		{"a user resumes", false, withheld, rollout.Running, 1},
		{"the site waits for another turn", false, withheld, rollout.Running, 0},
		{"the site fails again", false, inTurn, rollout.Running, 1},
	} {
		policy.Hold = step.hold
		status = rollout.Plan(policy, status, []rollout.Site{step.site, next}, now).Status
		if status.State != step.state || status.Failures != step.failures {
			t.Fatalf("%s: %s with %d failures: %s", step.name, status.State, status.Failures, status.Message)
		}
	}
}
