package assignment

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

var givenAt = time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)

// threeSites returns a rollout of pos whose canaries a and b got the release at givenAt. c is in the second wave.
func threeSites(state rollout.State) (*Ledger, *Rollout, []*sites.Seat) {
	r := stored(2, state, api.RolloutSpec{Waves: make([]api.Wave, 2), Halt: api.HaltRule{Failures: 1}})
	l := pushed("r-000001", r)
	r.SetMembers(Membership{Members: []string{"a", "b", "c"}, Waves: []int{2, 1}, Changed: []string{"pos"}})
	var seats []*sites.Seat
	for _, name := range r.Members {
		seats = append(seats, &sites.Seat{
			Site: name, Phase: api.PhaseConnected, Release: r.Name, ToldAt: givenAt,
			Generation: 7, Accepted: 7, Given: sites.Times{r.Name: givenAt.Unix()}, Apps: []sites.ToldApp{{App: "pos", Bundle: "2"}},
			States: []sites.AppState{{App: "pos", Bundle: "2", Wanted: "2", State: wire.StateHealthy}},
		})
	}
	if state != rollout.Done {
		seats[2].Release, seats[2].Given = "r-000001", nil
	}
	return l, r, seats
}

func stepAt(l *Ledger, seats []*sites.Seat, now time.Time) Step {
	all := Sites{}
	for _, s := range seats {
		all[s.Site] = l.Observe(s)
	}
	return all.Decide(l, 0, now)
}

// Canary b trades. Canary a sends a verdict every day, so all deadlines are over five minutes after the last one.
func TestAWaveWaitsForASearch(t *testing.T) {
	closed := func(s wire.Search) wire.Trade {
		return wire.Trade{State: wire.CannotTrade, Cause: "CheckFailed", Search: s}
	}
	verdicts := map[string]wire.Trade{
		"open": {State: wire.CanTrade}, "proving": {State: wire.CanTrade, Search: wire.Searching},
		"closed": closed(""), "searching": closed(wire.Searching), "unexplained": closed(wire.Unexplained),
		"booting": {State: wire.TradeUnknown, Cause: wire.CauseNotAssessed},
	}
	const searching, unexplained, passed, halted = "1 site to find out", "no release explains", "wave 2 of 2", "halted"
	for _, row := range []struct {
		name, verdicts string
		pos            wire.State
		promote        int
		want           string
	}{
		{"a suspect", "searching", wire.StateProgressing, 0, searching},
		{"a baking release", "searching", wire.StateHealthy, 0, searching},
		{"an app that the culprit has degraded", "searching", wire.StateDegraded, 0, searching},
		{"the site trades without a suspect", "searching proving", wire.StateHealthy, 0, searching},
		{"a power cut", "searching booting", wire.StateProgressing, 0, searching},
		{"nothing has helped", "searching unexplained", wire.StateProgressing, 0, unexplained},
		{"promoted", "unexplained", wire.StateProgressing, 1, passed},
		{"rollback: hold", "unexplained", wire.StateDegraded, 0, halted},
		{"the culprit", "searching open", wire.StateRolledBack, 0, halted},
		{"cleared", "searching open", wire.StateHealthy, 0, passed},
		{"put back", "unexplained open", wire.StateProgressing, 0, "1 changing"},
		{"put back, and late again", "unexplained open open", wire.StateProgressing, 0, halted},
		{"another culprit keeps the site closed", "searching closed", wire.StateHealthy, 0, passed},
		{"a later outage", "searching open closed", wire.StateHealthy, 0, halted},
		{"no search", "closed", wire.StateHealthy, 0, halted},
	} {
		l, r, seats := threeSites(rollout.Running)
		var status api.SiteStatus
		now := givenAt
		for name := range strings.FieldsSeq("open " + row.verdicts) {
			now = now.Add(24 * time.Hour)
			status.TakeTrade(verdicts[name], "", now)
		}
		seats[0].Trade, seats[0].States[0].State, r.Policy.Promote = status.Trade, row.pos, row.promote
		got := stepAt(l, seats, now.Add(5*time.Minute))
		if !strings.Contains(got.Status.Message, row.want) || len(got.Assign) > 0 != (row.want == passed) || got.Hold != (row.want == halted) {
			t.Errorf("%s: assigns %v: %s", row.name, got.Assign, got.Status.Message)
		}
	}
}

func TestAnUnexplainedSiteKeepsItsSlot(t *testing.T) {
	l, r, seats := threeSites(rollout.Running)
	r.Policy.Waves[0].AtOnce, seats[1].Release = 1, "r-000001"
	seats[0].Trade, seats[0].States[0].State = &api.SiteTrade{Search: wire.Unexplained}, wire.StateProgressing
	if got := stepAt(l, seats, givenAt.Add(24*time.Hour)); len(got.Assign) > 0 || got.Status.State != rollout.Waiting {
		t.Errorf("%s, assigns %v", got.Status.State, got.Assign)
	}
}
