package draft_test

import (
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// pair is a fleet whose canary has rolled back version 6 of both apps, because one of them stopped its trade.
type pair struct {
	*world
	canary  *shop
	culprit wire.Digest
	failed  map[string]wire.Digest // by app
	outages int
}

func newPair(t *testing.T, culprit string, sameRollout bool) *pair {
	w := newWorld(t, 1, time.Date(2026, 5, 4, 9, 0, 0, 0, time.UTC), map[string]int{})
	w.head.canaries = 1
	w.head.fleetStrategy = "strategy: {halt: {failures: 1}, waves: [{count: 1, approval: true}]}\n"
	if sameRollout {
		w.head.fleetStrategy = "strategy: {halt: {failures: 1}, waves: [{count: 1, approval: true}, {percent: 50, atOnce: 3, bake: 5m}]}\n"
	}
	for range 4 {
		w.addShop()
	}
	w.converge()
	w.head.versions = map[string]int{"pos": 6, "menu": 6}
	w.newAttempt("both apps")
	p := &pair{world: w, canary: w.byName[w.ledger().Active[0].Members[0]], culprit: bundle(culprit, 6)}
	p.expect(5, 5, 1)
	return p
}

// judge plays package probation at the canary: changes fail together, and a correction of one ends the failure of all.
func (p *pair) judge() {
	p.run(p.canary, 0)
	apps := p.canary.agent.apps
	if slices.ContainsFunc(apps, func(a *shopApp) bool { return a.StoppedTrade && a.Wanted != p.failed[a.App] }) {
		for _, a := range apps {
			a.State, a.StoppedTrade, a.TradeRollback = wire.StateProgressing, false, false
		}
	}
	if slices.ContainsFunc(apps, func(a *shopApp) bool { return a.State == wire.StateProgressing && a.Wanted == p.culprit }) {
		p.outages, p.failed = p.outages+1, map[string]wire.Digest{}
		for _, a := range apps {
			if a.Wanted != a.Bundle {
				a.State, a.StoppedTrade, a.TradeRollback, p.failed[a.App] = wire.StateRolledBack, true, true, a.Wanted
			}
		}
	}
}

// expect lets the rollouts come to rest, and checks the versions at every site and the canary's outages so far.
func (p *pair) expect(menu, pos, outages int) {
	p.t.Helper()
	for range 30 {
		p.reconcile(false)
		p.judge()
		p.pass(time.Minute)
		for _, r := range p.ledger().Active {
			if r.Status.State == "AwaitingApproval" {
				p.promote(r)
			}
		}
	}
	if p.outages != outages {
		p.fail("the canary has closed %d times, want %d", p.outages, outages)
	}
	for _, s := range p.shops {
		if s.States[0].Bundle != bundle("menu", menu) || s.States[1].Bundle != bundle("pos", pos) {
			p.fail("%s runs %s and %s, want menu%d and pos%d", s.Site, s.States[0].Bundle, s.States[1].Bundle, menu, pos)
		}
	}
}

func (p *pair) correctPOS() {
	p.head.versions["pos"] = 7
	p.newAttempt("pos alone")
}

func (p *pair) resumeMenu() {
	p.steer(p.ledger().CurrentRollout("menu").Name, "ann", "resume", func(spec *api.RolloutSpec) { spec.Hold = false })
}

func TestTheCanaryTriesWhatTheFleetGets(t *testing.T) {
	for name, sameRollout := range map[string]bool{"one rollout": true, "two rollouts": false} {
		t.Run(name+", the culprit is corrected", func(t *testing.T) {
			p := newPair(t, "pos", sameRollout)
			p.correctPOS()
			p.expect(5, 7, 1)
			p.resumeMenu()
			p.expect(6, 7, 1)
		})
		t.Run(name+", the culprit is left", func(t *testing.T) {
			p := newPair(t, "menu", sameRollout)
			p.correctPOS()
			p.expect(5, 7, 1)
			p.resumeMenu()
			p.expect(5, 7, 2)
		})
		t.Run(name+", an unrelated push comes first", func(t *testing.T) {
			p := newPair(t, "menu", sameRollout)
			p.push("nothing")
			if p.expect(5, 5, 1); !p.canary.States[0].StoppedTrade {
				t.Error("the canary no longer shows the failure")
			}
			p.correctPOS()
			p.expect(5, 7, 1)
		})
	}
	t.Run("another push comes before the canary reports", func(t *testing.T) {
		p := newPair(t, "menu", true)
		p.correctPOS()
		p.reconcile(false)
		p.push("nothing")
		p.expect(5, 7, 1)
		p.resumeMenu()
		p.expect(5, 7, 2)
	})
	t.Run("the other app is undone", func(t *testing.T) {
		p := newPair(t, "menu", false)
		r := p.ledger().Active[0]
		p.steer(r.Name, "ann", "undo", func(spec *api.RolloutSpec) { spec.Undo = r.Previous })
		p.expect(5, 5, 1)
	})
}
