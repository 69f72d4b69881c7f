package draft_test

import (
	"maps"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
)

// A new fleet tries two versions at its canaries and approves neither. menu is in the main rollout, and pos has a rollout
// of its own.
func TestUndoBeforeAnyApproval(t *testing.T) {
	w := newWorld(t, 1, time.Date(2026, 5, 4, 9, 0, 0, 0, time.UTC), map[string]int{})
	w.head.fleetStrategy = "strategy: {waves: [{count: 2, approval: true}]}\n"
	for range 6 {
		w.addShop()
	}
	settle := func() map[string]string {
		for range 6 {
			w.reconcile(false)
			w.pass(time.Minute)
		}
		assigned := map[string]string{}
		for _, s := range w.shops {
			for app, content := range s.values {
				assigned[s.Site+" "+app] = content
			}
		}
		return assigned
	}
	w.newAttempt("first")
	first := settle()
	w.head.versions = map[string]int{"pos": 2, "menu": 2}
	w.newAttempt("second")
	settle()
	w.push("the same content")
	if second := settle(); len(first) == 0 || len(first) == 2*len(w.shops) || maps.Equal(first, second) {
		w.fail("the canaries had %v, and have %v", first, second)
	}

	ledger := w.ledger()
	for _, r := range ledger.Active {
		ledger.Steer(r, r)
		if r.Previous != "" {
			continue // a rollout without apps
		}
		if w.object(r.Name).Status = r.APIStatus(); r.UndoTarget != "r-000001" {
			w.fail("%s would return to %q", r.Name, r.UndoTarget)
		}
		w.steer(r.Name, "ann", "undo", func(spec *api.RolloutSpec) { spec.Undo = r.UndoTarget })
	}
	expectFirst := func(when string) {
		t.Helper()
		w.addShop()
		if now := settle(); !maps.Equal(now, first) {
			w.fail("%s the sites have %v, want %v", when, now, first)
		}
	}
	expectFirst("after the undo")
	for range 2 {
		w.push("the undone content")
		expectFirst("after another push")
	}
	w.converge()
}
