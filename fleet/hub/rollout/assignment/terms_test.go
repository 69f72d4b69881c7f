package assignment

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// nightly returns a ledger whose sites may change from 02:00 to 05:00. The rollouts are newest first.
func nightly(rollouts ...*Rollout) *Ledger {
	for _, r := range rollouts {
		r.Changed, r.Wave = map[string]bool{"pos": true}, map[string]int{"oslo": 0}
	}
	l := pushed("", rollouts...)
	l.Windows = schedule.NewSet([]api.Window{{Spec: api.WindowSpec{Kind: api.KindWindow, From: "02:00", To: "05:00"}}})
	return l
}

// stagedSite runs pos from release 1 and has staged that of a later one.
func stagedSite(release int64, mark wire.Activation) *sites.Seat {
	s := &sites.Seat{
		Site: "oslo", Phase: api.PhaseConnected, Release: ReleaseName(release), Current: ReleaseName(1),
		Generation: 7, Accepted: 7, Apps: []sites.ToldApp{{App: "pos", Bundle: "new"}},
		States: []sites.AppState{{App: "pos", Bundle: "old", Wanted: "new", State: wire.StatePending, Wait: wire.WaitWindow}},
	}
	if mark != "" {
		s.Terms.Gates = map[string]sites.Gate{"pos": {Activation: mark}}
	}
	return s
}

func TestGates(t *testing.T) {
	const queued, withheld, now, none = wire.ActivateQueued, wire.ActivateWithheld, wire.ActivateNow, wire.ActivateInWindow
	var plain api.RolloutSpec
	running, held := stored(2, rollout.Running, plain), stored(2, rollout.Held, api.RolloutSpec{Hold: true})
	newer := stored(3, rollout.Running, plain)
	for _, row := range []struct {
		name       string
		rollouts   []*Rollout
		edit       func(*sites.Seat)
		have, want wire.Activation
	}{
		{"a hold withholds what is queued", []*Rollout{held}, nil, queued, withheld},
		{"and what has had its turn", []*Rollout{held}, nil, none, withheld},
		{"but not the edit of a site", []*Rollout{held}, func(s *sites.Seat) { s.Edited = true }, none, none},
		{"resuming queues it again", []*Rollout{running}, nil, withheld, queued},
		{"a suspended site keeps what it runs", []*Rollout{running}, func(s *sites.Seat) { s.Suspend = true }, queued, withheld},
		{"a newer release withholds what was not approved", []*Rollout{newer, stored(2, rollout.Superseded, plain)}, nil, queued, withheld},
		{"and lets through what was", []*Rollout{newer, stored(2, rollout.Done, plain)}, nil, queued, none},
		{"an override that has ended", []*Rollout{running}, nil, now, queued},
		{"a site that activated while cut off", []*Rollout{held}, func(s *sites.Seat) { s.States[0].Wait = "" }, queued, none},
		{"a site that is ahead of a restored hub", []*Rollout{held}, func(s *sites.Seat) { s.Accepted++ }, queued, queued},
	} {
		s := stagedSite(2, row.have)
		if row.edit != nil {
			row.edit(s)
		}
		if got := nightly(row.rollouts...).Terms(s).Gates["pos"].Activation; got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}

// A site staged release 2, was cut off, and was assigned release 3 before it could report on the night.
func TestUndoAfterActivationWhileCutOff(t *testing.T) {
	for running, want := range map[wire.Digest]string{"old": ReleaseName(1), "new": ReleaseName(2)} {
		done := func(n int64) *Rollout { return stored(n, rollout.Done, api.RolloutSpec{}) }
		l, s := nightly(done(3), done(2), done(1)), stagedSite(2, wire.ActivateQueued)
		a, _, _ := l.Queue(s, l.Active[0], l.Approved(), nil, time.Now())
		s.Release, s.Terms, s.Apps[0].Bundle = a.Release, *a.Terms, "third"
		s.States[0].Bundle, s.States[0].Wanted = running, "third"
		s.Terms = l.Terms(s)
		s.States[0] = sites.AppState{App: "pos", Bundle: "third", Wanted: "third", State: wire.StateHealthy}

		l = nightly(stored(3, rollout.Undone, api.RolloutSpec{Undo: ReleaseName(2)}), done(2), done(1))
		a, ok, _ := l.Advance(s, l.Active[0], l.Approved(), nil, time.Now())
		if !ok || a.ReleaseOf("pos") != want || a.Terms.Gates["pos"].Activation != wire.ActivateNow {
			t.Errorf("a site that ran %q gets %+v, %+v", running, a, a.Terms)
		}
	}
}

// Days of staging do not use up the time that a site has to become healthy.
func TestDeadlineRunsFromTheActivation(t *testing.T) {
	l, now := nightly(stored(2, rollout.Running, api.RolloutSpec{AtOnce: 1})), time.Now()
	l.Active[0].Members = []string{"oslo"}
	s := stagedSite(2, "")
	s.States[0].State, s.States[0].Wait, s.ToldAt, s.ActivatedAt = wire.StateProgressing, "", now.Add(-72*time.Hour), now
	for after, failed := range map[time.Duration]int{time.Minute: 0, 3 * time.Hour: 1} {
		if got := (Sites{"oslo": l.Observe(s)}).Decide(l, 0, now.Add(after)).Status.Totals; got.Failed != failed {
			t.Errorf("after %s: %+v", after, got)
		}
	}
}

// The very first release was held, so no version of pos was ever approved.
func TestUndoKeepsAppsThatWereNeverApproved(t *testing.T) {
	held := api.RolloutSpec{Hold: true}
	l := pushed("",
		stored(3, rollout.Undone, api.RolloutSpec{Undo: ReleaseName(2)}),
		stored(2, rollout.Superseded, held, "pos"), stored(2, rollout.Done, api.RolloutSpec{}), stored(1, rollout.Done, held),
	)
	r := l.Active[0]
	for have, want := range map[string]string{ReleaseName(3): ReleaseName(2), ReleaseName(1): ReleaseName(1), "": ""} {
		a := r.ApplyTo(Assignment{Release: ReleaseName(3), Overrides: map[string]string{"pos": have}})
		if a.ReleaseOf("pos") != want || !r.AssignedIn(a) {
			t.Errorf("pos at %q goes to %+v", have, a)
		}
	}
}
