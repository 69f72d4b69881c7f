package assignment

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

func TestASiteOnItsBackupLink(t *testing.T) {
	told := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	decide := func(spec api.RolloutSpec, paused bool) (*Ledger, *sites.Seat, Step) {
		r := stored(2, rollout.Running, spec)
		r.Changed, r.Wave, r.Members = map[string]bool{"pos": true}, map[string]int{"oslo": 0, "rome": 0}, []string{"oslo", "rome"}
		r.Policy.Immediate = false
		l := pushed("", r)
		oslo, rome := stagedSite(2, ""), stagedSite(2, "")
		oslo.ToldAt, oslo.States[0].Wait, oslo.States[0].Paused = told, wire.WaitStaging, paused
		rome.Site, rome.ToldAt, rome.States[0] = "rome", told, sites.AppState{App: "pos", Bundle: "new", Wanted: "new", State: wire.StateHealthy}
		return l, oslo, Sites{"oslo": l.Observe(oslo), "rome": l.Observe(rome)}.Decide(l, 0, told.Add(48*time.Hour))
	}
	if _, _, step := decide(api.RolloutSpec{}, false); step.Status.State != rollout.Running {
		t.Errorf("a wave does not wait for a slow download: %+v", step.Status)
	}
	if _, _, step := decide(api.RolloutSpec{}, true); step.Status.State != rollout.Done || step.Status.Totals.Postponed != 1 || step.Status.Failures > 0 {
		t.Errorf("a paused site blocks or fails the rollout: %+v", step.Status)
	}
	l, oslo, step := decide(api.RolloutSpec{Override: true}, true)
	a, ok, _ := l.Advance(oslo, l.Active[0], l.Approved(), nil, told)
	if len(step.Assign) != 1 || !ok || a.Terms.Gates["pos"].Activation != wire.ActivateNow {
		t.Errorf("an override assigns %v, with %+v", step.Assign, a.Terms)
	}
}
