package rollout_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

func TestMetricRules(t *testing.T) {
	now := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	night, longAgo := now.Add(-10*time.Hour), now.Add(-rollout.LongestWait-time.Hour)
	var (
		fresh    = rollout.Site{Reachable: true}
		passed   = rollout.Site{Reachable: true, Told: true, Verdict: rollout.Healthy}
		idle     = rollout.Site{Reachable: true, Told: true, Verdict: rollout.Healthy, Measuring: night}
		closed   = rollout.Site{Reachable: true, Told: true, Verdict: rollout.Healthy, Measuring: longAgo}
		off      = rollout.Site{Told: true, Verdict: rollout.Healthy, Measuring: night}
		breached = rollout.Site{Reachable: true, Told: true, Verdict: rollout.Healthy, Breached: true}
	)
	for _, row := range []struct {
		name     string
		canaries []rollout.Site // one further site is in the second wave
		before   rollout.State
		promote  int
		undo     bool
		state    rollout.State
		tell     []int
		message  string
	}{
		{name: "an idle site has no deadline", canaries: []rollout.Site{idle, passed}, state: rollout.Waiting, message: "waits for events: 1 site runs"},
		{name: "an idle site takes no slot", canaries: []rollout.Site{idle, fresh}, state: rollout.Running, tell: []int{1}},
		{name: "a closed shop is not waited for", canaries: []rollout.Site{closed, off, passed}, state: rollout.Running, tell: []int{3}},
		{name: "closed shops pass no wave", canaries: []rollout.Site{closed, off}, state: rollout.Waiting, message: "2 sites run"},
		{name: "promote", canaries: []rollout.Site{idle}, promote: 1, state: rollout.Running, tell: []int{1}},
		{name: "a breach while baking", canaries: []rollout.Site{breached}, before: rollout.Baking, state: rollout.Halted},
		{name: "a breach when done", canaries: []rollout.Site{breached}, before: rollout.Done, state: rollout.Done, tell: []int{1}, message: "0 failed"},
		{name: "an undo needs no events", canaries: []rollout.Site{idle}, undo: true, state: rollout.Undone, tell: []int{1}, message: "1 of 2 sites"},
	} {
		t.Run(row.name, func(t *testing.T) {
			sites := append(slices.Clone(row.canaries), rollout.Site{Wave: 1, Reachable: true})
			for i := range sites {
				sites[i].Since, sites[i].ToldAt = longAgo, longAgo
			}
			policy := rollout.Policy{
				Waves: []rollout.Wave{{AtOnce: 1}, {}}, Halt: rollout.Halt{Failures: 1}, Deadline: 10 * time.Minute, Promote: row.promote, Undo: row.undo,
			}
			got := rollout.Plan(policy, rollout.Status{State: row.before}, sites, now)
			if got.Status.State != row.state || !slices.Equal(got.Tell, row.tell) || !strings.Contains(got.Status.Message, row.message) {
				t.Errorf("%s, tell %v: %s", got.Status.State, got.Tell, got.Status.Message)
			}
		})
	}
}
