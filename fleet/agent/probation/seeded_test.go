package probation_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/atollhq/atoll/fleet/agent/probation"
)

var seeds = flag.Int("seeds", 100, "how many stories TestSeededShops plays")

// pushed is a release that came while the shop traded, and so is a suspect for the next five minutes of trade.
type pushed struct {
	app            string
	before, traded int
}

// stillWithin is the bound in docs/concepts/release-verdict.md, in seconds.
const stillWithin = 8 * 3600

func TestSeededShops(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, r := newShop(t), rand.New(rand.NewPCG(uint64(seed), 70))
				calm := seed%3 == 0 // nothing but good and bad pushes
				pushes := s.busyHour(r, calm)
				s.live(s.outsideUntil - s.now)
				quiet := s.now
				s.settle(quiet + stillWithin + 3600)
				if s.movedAt > quiet+stillWithin {
					t.Errorf("the site still changes %d s after the last event", s.movedAt-quiet)
				}
				s.checkTrades(pushes)
				for name, a := range s.apps {
					if calm && a.active != a.assigned && !a.releases[a.assigned].bad {
						t.Errorf("the good release of %s ends rolled back", name)
					}
				}
			})
		})
	}
}

func (s *shop) busyHour(r *rand.Rand, calm bool) (pushes []pushed) {
	s.apps["till"].role, s.probesSales = probation.Role(r.IntN(2)), r.IntN(4) == 0
	for range 3 + r.IntN(10) {
		name := []string{"board", "policy", "till"}[r.IntN(3)]
		a := s.apps[name]
		switch event := r.IntN(12); {
		case event >= 10 && len(a.earlier) > 0 && !calm:
			s.undo(name)
			s.live(tick)                                                                     // the site gets the undo apart from the next push
			pushes = slices.DeleteFunc(pushes, func(p pushed) bool { return p.app == name }) // no way leads back past an undo
		case event < 6 || event >= 10 || calm:
			p, trades := pushed{name, a.active, s.traded}, s.failing == 0
			if !trades && s.judge.Explain().Search == "" { // a repair, from which no way leads back
				pushes = slices.DeleteFunc(pushes, func(p pushed) bool { return p.app == name })
			}
			activated := s.push(name, nextRelease(r, a.releases[a.assigned], calm))
			if activated && trades {
				pushes = append(pushes, p)
			}
		case event == 6: // the payment provider
			s.cause = "CheckFailed"
			s.outage(10 + r.IntN(120))
		case event == 7: // an unplugged device
			s.cause = "AppStopped"
			s.outage(60 + r.IntN(1800))
		case event == 8:
			s.boot(20 + r.IntN(100))
		default: // the power fails between two writes
			s.kv.Writes = r.IntN(6)
		}
		s.live([]int{0, 4, 14, 30, 60, 200}[r.IntN(6)])
	}
	s.kv.Writes = -1
	return pushes
}

func nextRelease(r *rand.Rand, last release, calm bool) release {
	next := release{schema: last.schema, startsIn: r.IntN(16)}
	switch kind := r.IntN(10); {
	case kind < 3:
		next.bad = true
	case calm:
	case kind < 5:
		next.schema++
	case kind == 5:
		next.failsAfter = 20 + r.IntN(180)
	case kind == 6: // the fault of the release before is still there
		next.bad, next.failsAfter = last.bad, last.failsAfter
	}
	return next
}

// settle ends early once no suspect can be left, and takes long steps through the judge's pauses.
func (s *shop) settle(until int) {
	for busyAt := s.now; s.now < until && s.now < busyAt+900; {
		if s.judge.Explain().Search != "" {
			busyAt = s.now
		}
		if s.failing > 600 && s.now > s.movedAt+150 {
			s.step(120)
		}
		s.step(tick)
	}
}

// checkTrades knows the releases' faults, and nothing of the judge.
func (s *shop) checkTrades(pushes []pushed) {
	if s.failing == 0 {
		if s.judge.Explain().Search != "" {
			s.Error("a shop that trades still searches")
		}
		return
	}
	for _, p := range append(pushes, pushed{traded: s.traded}) {
		works := s.traded-p.traded < 300
		for name, a := range s.apps {
			r := a.releases[a.assigned]
			if name == p.app {
				r = a.releases[p.before]
			}
			works = works && !r.bad && r.failsAfter == 0 && r.schema >= a.schema
		}
		if works {
			s.Errorf("the shop stays closed (%s), but would trade as assigned except for %+v", s.outcome(), p)
		}
	}
	s.Log("ends closed")
}

// One check in twenty fails, and each till takes up to a minute to start and fails its first two seconds of sales.
func TestGoodPushesWithAFlakyCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newShop(t), rand.New(rand.NewPCG(1, 89))
		s.flaky = func() bool { return r.IntN(20) == 0 }
		for range 200 {
			startsIn := 4 + r.IntN(60)
			s.push("till", release{startsIn: startsIn})
			for second := range startsIn + 90 {
				if second == startsIn {
					s.outage(2)
				}
				s.step(1)
			}
		}
		if len(s.moves) > 0 {
			t.Errorf("the site has activated %v", s.moves)
		}
	})
}

// The bad push comes at every place, and belongs to an app that the site does not know to be needed.
func TestTimeClosedDoesNotGrowWithThePushes(t *testing.T) {
	closed := func(t *testing.T, pushes, bad int) (seconds int) {
		synctest.Test(t, func(t *testing.T) {
			s := newShop(t)
			for i := range pushes {
				s.apps[fmt.Sprint("app", i)] = &app{releases: []release{{}}}
			}
			for i := range pushes {
				s.runs(fmt.Sprint("app", i), release{bad: i == bad}, 2*(i%2))
			}
			s.live(900)
			if want := fmt.Sprintf("app%d rolled back", bad); s.outcome() != want {
				t.Errorf("the outcome is %q, want %q", s.outcome(), want)
			}
			seconds = s.closed
		})
		return seconds
	}
	alone := closed(t, 1, 0)
	for _, pushes := range []int{3, 10} {
		for bad := range pushes {
			t.Run(fmt.Sprint(bad+1, " of ", pushes), func(t *testing.T) {
				seconds := closed(t, pushes, bad)
				if 2*seconds > 5*alone {
					t.Errorf("closed for %d s, and for %d s by that push alone", seconds, alone)
				}
			})
		}
	}
}
