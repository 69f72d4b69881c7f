package rollout_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

func TestWithoutWaves(t *testing.T) {
	done := rollout.Status{State: rollout.Done, Since: noon.Add(-hour)}
	worked := rollout.Status{State: rollout.Done, Since: noon.Add(-hour), PeakHealthy: 1}
	closed := func(s *rollout.Site) { s.Trade.Closed = true }
	for _, row := range []struct {
		name     string
		canaries int
		before   rollout.Status
		sites    string
		first    func(*rollout.Site) // changes the first site
		state    rollout.State
		told     int
	}{
		{name: "a small fleet changes at once", sites: "wwwwwa", state: rollout.Running, told: 5},
		{name: "and waits for no offline site", sites: "al", state: rollout.Done, told: 2},
		{name: "one failure halts it", sites: "hrw", state: rollout.Halted},
		{name: "so does the first site that opens", before: done, sites: "Rnn", state: rollout.Halted},
		{name: "but not after an edit of that site", before: done, sites: "R", first: func(s *rollout.Site) { s.Edited = true }, state: rollout.Done},
		{name: "one healthy site does not outweigh two", before: worked, sites: "hRR", state: rollout.Halted},
		{name: "a site that was healthy has not failed by the release", before: worked, sites: "H", first: func(s *rollout.Site) { s.Verdict = rollout.Failed }, state: rollout.Done},
		{name: "canaries are connected", canaries: 3, sites: "aaalwwwww", state: rollout.Running, told: 3},
		{name: "also while sites change to an older release", canaries: 3, sites: "oooooo", state: rollout.Running, told: 3},
		{name: "the others wait for all of them", canaries: 3, sites: "hhcwww", state: rollout.Running},
		{name: "and then go at once", canaries: 3, sites: "hhhwwwww", state: rollout.Running, told: 5},
		{name: "a slow canary is replaced", canaries: 3, sites: "hhjwww", state: rollout.Running, told: 1},
		{name: "so is one that does not trade", canaries: 3, sites: "hhhwww", first: closed, state: rollout.Running, told: 1},
		{name: "and those that went offline", canaries: 3, sites: "gggwwwww", state: rollout.Running, told: 3},
		{name: "unless their successors did too", canaries: 3, sites: "ggggggww", state: rollout.Waiting},
		{name: "too few are connected", canaries: 3, sites: "haaaa", state: rollout.Done, told: 4},
		{name: "none is connected", canaries: 3, sites: "aaaaa", state: rollout.Waiting},
	} {
		t.Run(row.name, func(t *testing.T) {
			policy := rollout.Policy{
				Waves: []rollout.Wave{{}}, Waveless: true, Canaries: row.canaries, Halt: rollout.Halt{FailedPercent: 10, MinSites: 5},
				Deadline: 10 * time.Minute, Grace: 2 * time.Minute,
			}
			sites := few(0, row.sites)
			if row.first != nil {
				row.first(&sites[0])
			}
			if act := rollout.Plan(policy, row.before, sites, noon); act.Status.State != row.state || len(act.Tell) != row.told {
				t.Errorf("%s, told %d: %s", act.Status.State, len(act.Tell), act.Status.Message)
			}
		})
	}
}

func TestLenientHaltRuleApprovesNoFailedRelease(t *testing.T) {
	policy := rollout.Policy{Waves: []rollout.Wave{{}}, Halt: rollout.Halt{Failures: 50}, Deadline: hour}
	halted := rollout.Plan(policy, rollout.Status{}, few(0, "hrr"), noon)
	resumed := rollout.Plan(policy, halted.Status, few(0, "hrr"), noon)
	if !halted.Hold || resumed.Status.State != rollout.Done {
		t.Errorf("%s, and after a resume %s", halted.Status.Message, resumed.Status.Message)
	}
}
