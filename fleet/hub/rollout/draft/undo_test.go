package draft_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// The morning's push waits for the night, and a hotfix is overridden at noon and then undone. The sites must return to
// what they ran, and get the morning's release only in their window.
func TestUndoOfAnOverride(t *testing.T) {
	t.Run("one push", func(t *testing.T) { undoOverride(t, 1) })
	t.Run("an empty push after the hotfix", func(t *testing.T) { undoOverride(t, 2) })
}

func undoOverride(t *testing.T, pushes int) {
	const target = 6
	w := newWorld(t, 1, time.Date(2026, 5, 4, 9, 0, 0, 0, time.UTC), map[string]int{})
	held, plain := w.addShop(), w.addShop()
	w.converge()
	w.setRules(hours{from: 2, to: 5})
	open := w.shops
	late := w.addShop() // declared now, installed after the override
	w.setPhase(late, api.PhasePending)
	expect := func(when string, version int, shops ...*shop) {
		t.Helper()
		for range 6 {
			w.reconcile(false)
			w.pass(time.Minute)
		}
		for _, s := range shops {
			if got, want := s.agent.apps[0].active, fmt.Sprint(bundle("menu", version), map[string]any(nil)); got != want {
				w.fail("%s runs %s %s, want %s", s.Site, got, when, want)
			}
		}
	}
	push := func(version int) string {
		w.head.versions["menu"] = version
		w.push("menu")
		expect("after a push", 5, open...)
		return w.ledger().CurrentRollout("menu").Name
	}
	undo := func(name string) {
		w.steer(name, "ann", "undo", func(spec *api.RolloutSpec) { spec.Undo = w.object(name).Status.Previous })
		expect("after the undo of "+name, 5, open...)
	}

	w.steer(push(6), "ann", "promote", func(spec *api.RolloutSpec) { spec.Promote = 1 }) // approves it untried
	expect("after the promotion", 5, open...)
	staged := push(7)
	undo(staged)
	if got, want := w.object(staged).Status.Message, "undone: 0 of 3 sites run the undo's target, 2 staged and waiting"; got != want {
		t.Errorf("the message is %q, want %q", got, want)
	}
	held.agent.hold = &wire.Hold{Reason: "stocktaking"}
	var hotfix string
	for range pushes {
		hotfix = push(9)
	}
	w.steer(hotfix, "ann", "override", func(spec *api.RolloutSpec) { spec.Override = true })
	expect("after the override", 9, open...)
	w.setPhase(late, api.PhaseConnected)
	expect("as its first release", 9, late)
	undo(hotfix)
	expect("with nothing to return to", 9, late)

	w.now = time.Date(2026, 5, 5, 2, 0, 0, 0, time.UTC)
	expect("in the window", target, plain, late)
	expect("on hold", 5, held)
	held.agent.hold = nil
	expect("after the hold", target, held)
}
