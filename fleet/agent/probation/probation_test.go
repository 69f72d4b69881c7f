package probation_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// story is what happens at a shop, the releases that the judge activates in order, and the outcome.
type story struct {
	name, moves, outcome string
	play                 func(*shop)
}

func play(t *testing.T, stories []story) {
	for _, row := range stories {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newShop(t)
				row.play(s)
				if moves := strings.Join(s.moves, " "); moves != row.moves || s.outcome() != row.outcome {
					t.Errorf("activated %q with the outcome %q, want %q and %q", moves, s.outcome(), row.moves, row.outcome)
				}
			})
		})
	}
}

func (s *shop) runs(name string, r release, seconds int) { s.push(name, r); s.live(seconds) }
func (s *shop) good(name string, seconds int)            { s.runs(name, release{}, seconds) }
func (s *shop) bad(name string, seconds int)             { s.runs(name, release{bad: true}, seconds) }
func (s *shop) fails(seconds int)                        { s.outage(seconds); s.live(seconds) }

// nodeDies leaves the pods that long to start elsewhere. The verdict misses a server at once.
func (s *shop) nodeDies(seconds int) {
	s.Down, s.readyAt = []string{"n2"}, s.now+seconds
	s.fails(seconds)
}

func TestOneSuspect(t *testing.T) {
	const back, undecided = "till rolled back", "till undecided"
	play(t, []story{
		{"checks may not have noticed yet", "", undecided, func(s *shop) { s.good("till", 38) }},
		{"good", "", "", func(s *shop) { s.good("till", 42) }},
		{"closes the shop", "till0", undecided, func(s *shop) { s.bad("till", 30) }},
		{"the rollback helps", "till0", back, func(s *shop) { s.bad("till", 72) }},
		{"only the earlier Job helps", "till0 till1 till0 till1 till0", back, func(s *shop) { s.runs("till", release{spoils: true}, 360) }},
		{"a lapse", "", "", func(s *shop) { s.good("till", 4); s.fails(4); s.live(40) }},
		{"a short outage outlasts the rollback", "till0 till1", "", func(s *shop) { s.good("till", 4); s.fails(20); s.live(400) }},
		{"a short outage after some trade", "till0 till1", "", func(s *shop) { s.good("till", 24); s.fails(10); s.live(400) }},
		{"a short outage in the bake", "", "", func(s *shop) { s.good("till", 44); s.fails(20); s.live(40) }},
		{"opens and closes by turns", "till0", undecided, func(s *shop) { s.good("till", 44); s.fails(20); s.live(10); s.fails(20) }},
		{"fails late, twice", "till0 till1 till0", back, func(s *shop) { s.runs("till", release{failsAfter: 200}, 600) }},
		{"an outage after the deadline", "", "", func(s *shop) { s.good("till", 310); s.fails(600) }},
		{"broken before", "", "", func(s *shop) { s.outage(900); s.live(60); s.good("till", 600) }},
		{"a node dies at once", "", "", func(s *shop) { s.good("till", 0); s.nodeDies(90); s.live(40) }},
		{"a node dies in the bake", "", "", func(s *shop) { s.good("till", 44); s.nodeDies(14); s.fails(600) }},
		{"bad beside a dead node", "till0", back, func(s *shop) { s.nodeDies(14); s.live(40); s.bad("till", 72) }},
		{"bad while a node dies", "till0", back, func(s *shop) { s.bad("till", 0); s.nodeDies(14); s.live(250) }},
		{"the leader dies", "", "", func(s *shop) { s.good("till", 0); s.elect(time.Hour); s.nodeDies(150); s.live(40) }},
		{"bad while the leader keeps changing", "till0", back, func(s *shop) {
			s.bad("till", 0)
			for range 2 {
				s.elect(time.Hour)
				s.live(70)
			}
		}},
		{"a power cut", "", "", func(s *shop) { s.good("till", 0); s.boot(90); s.live(130) }},
		{"bad across a power cut", "till0", back, func(s *shop) { s.bad("till", 0); s.boot(40); s.live(250) }},
		{"bad at a shop that boots", "till0 till1 till0", back, func(s *shop) { s.boot(40); s.live(10); s.bad("till", 400) }},
		{"maintenance", "", undecided, func(s *shop) { s.Disturbed = true; s.bad("till", 900) }},
		{"a volume fails", "", undecided, func(s *shop) { s.good("till", 0); s.cause = "VolumeUnavailable"; s.fails(90) }},
		{"a slow restart", "", "", func(s *shop) { s.runs("till", release{startsIn: 200, down: true}, 240) }},
		{"pods could not start again", "till0", back, func(s *shop) { s.runs("till", release{strands: true}, 50) }},
		{"hold", "", "till degraded", func(s *shop) { s.runs("till", release{bad: true, progress: wire.Progress{Hold: true}}, 32) }},
		{"planned", "", "", func(s *shop) { s.runs("till", release{bad: true, progress: wire.Progress{IgnoreVerdict: true}}, 99) }},
	})
}

func TestTheSiteDoubtsItsBlame(t *testing.T) {
	migrates := release{schema: 1}
	play(t, []story{
		{"the provider fails after a migration", "till0 till1", "", func(s *shop) { s.runs("till", migrates, 60); s.fails(45); s.live(60) }},
		{"and before the release has passed", "till0 till1", "", func(s *shop) { s.runs("till", migrates, 10); s.fails(45); s.live(120) }},
		{"and the power too", "till0 till1", "", func(s *shop) { s.runs("till", migrates, 60); s.fails(36); s.boot(40); s.live(260) }},
		{"the provider returns by chance", "till0 till1", "", func(s *shop) { s.good("till", 60); s.fails(45); s.live(360) }},
		{"the provider stays away", strings.TrimSpace(strings.Repeat("till0 till1 ", 6)), "till unexplained", func(s *shop) {
			s.good("till", 60)
			s.fails(12 * 3600)
			if v := s.judge.Explain(); v.Search != wire.Unexplained || !strings.Contains(v.Remedy, "no release explains") {
				s.Errorf("the verdict is %+v", v)
			}
		}},
		{"the app's own rollback closes the shop", "till0 till1", "", func(s *shop) {
			s.runs("till", migrates, 60)
			s.apps["till"].withdrawn = true
			s.live(120)
		}},
		{"the app's own rollback works", "", "", func(s *shop) { s.good("till", 10); s.apps["till"].withdrawn = true; s.live(4); s.fails(99) }},
		{"the app's own rollback returns to a suspect", "", "", func(s *shop) {
			s.good("till", 20)
			s.good("till", 10)
			s.apps["till"].withdrawn = true
			s.live(60)
		}},
		{"a person knows better", "till0", "", func(s *shop) {
			s.good("till", 6)
			s.fails(10)
			s.live(60)
			was, err := s.outcome(), s.judge.TryAgain(s.Context(), "till")
			if was != "till rolled back" || err != nil {
				s.Error(was, err)
			}
			s.live(50)
		}},
	})
}

func TestSeveralSuspects(t *testing.T) {
	const back = "till rolled back"
	three := func(s *shop) { s.bad("till", 0); s.good("policy", 0); s.good("board", 250) }
	play(t, []story{
		{"the worst guess", "board0 policy0 till0 till1 till0 policy1 board1", back, func(s *shop) { three(s); s.live(400) }},
		{"the till is needed", "board0 policy0 till0 policy1 board1", back, func(s *shop) { s.apps["till"].role = probation.Needed; three(s) }},
		{"two are bad", "board0 till0 till1 till0 board1 board0", "board rolled back, " + back, func(s *shop) { s.bad("till", 0); s.bad("board", 200) }},
		{"a second bad push keeps the first out", "till0 board0", "board rolled back, " + back, func(s *shop) { s.bad("till", 30); s.bad("board", 70) }},
		{"a good push has migrated", "board0 till0 till1 board1 till0", back, func(s *shop) { s.bad("till", 0); s.runs("board", release{schema: 1}, 200) }},
		{"signage is stuck", "till0", "board undecided, " + back, func(s *shop) { s.runs("board", release{startsIn: 3600}, 14); s.bad("till", 72) }},
		{"a push in the outage is stuck", "till0", "board undecided, " + back, func(s *shop) {
			s.bad("till", 16)
			s.runs("board", release{startsIn: 3600}, 99)
		}},
		{"a needed app restarts", "", "", func(s *shop) {
			s.apps["till"].role = probation.Needed
			s.good("board", 0)
			s.runs("till", release{startsIn: 100, down: true}, 140)
		}},
		{"another owner pushes later", "till0", back, func(s *shop) { s.bad("till", 40); s.good("board", 40); s.good("board", 50) }},
		{"a later push hides no late failure", "board0 board1 till0 till1 till0", back, func(s *shop) {
			s.runs("till", release{failsAfter: 100}, 50)
			s.good("board", 400)
		}},
		{"the release before had passed", "till1", back, func(s *shop) { s.good("till", 44); s.bad("till", 72) }},
		{"the release before was bad too", "till0 till2 till0", back, func(s *shop) { s.bad("till", 4); s.bad("till", 130) }},
		{"the second of two strands pods", "till1", back, func(s *shop) { s.good("till", 10); s.runs("till", release{strands: true}, 90) }},
		{"a fix in the search", "till0", "", func(s *shop) {
			s.runs("till", release{bad: true, schema: 1}, 60)
			s.runs("till", release{schema: 1}, 50)
		}},
		{"an undo is not taken back", "", "", func(s *shop) { s.outage(300); s.bad("till", 4); s.assign("till", 0); s.live(200) }},
	})
}

func TestPeoplesDecisionsStand(t *testing.T) {
	undone := func(s *shop, r release, after int) { s.runs("till", r, after); s.undo("till") }
	play(t, []story{
		{"the provider fails after an undo", "", "", func(s *shop) { undone(s, release{}, 60); s.live(16); s.fails(50); s.live(60) }},
		{"and the undo came after the deadline", "", "", func(s *shop) { undone(s, release{}, 900); s.live(6); s.fails(50); s.live(60) }},
		{"a resume is judged", "till0", "till rolled back", func(s *shop) {
			undone(s, release{bad: true}, 4)
			s.live(60)
			s.assign("till", 1)
			s.live(70)
		}},
		{"the undo closes the shop", "", "till degraded", func(s *shop) {
			undone(s, release{schema: 1}, 60)
			s.live(120)
			if remedy := s.judge.Explain().Remedy; !strings.Contains(remedy, "undo or revert of till") || !strings.Contains(remedy, "resume") {
				s.Errorf("the remedy is %q", remedy)
			}
		}},
	})
}

func TestEvidenceEndsAWait(t *testing.T) {
	for name, row := range map[string]struct {
		fault func(*shop)
		own   int // seconds for which the fault alone would close the shop
	}{
		"a restart of atoll": {func(s *shop) { s.elect(time.Hour) }, 0},
		"a dead node":        {func(s *shop) { s.nodeDies(18) }, 18},
		"a power cut":        {func(s *shop) { s.boot(28) }, 28},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newShop(t)
				s.good("board", 0)
				s.bad("till", 4)
				row.fault(s)
				s.live(2)
				const waits = "suspects the last change of board, till, and waits for pods and volumes after a restart or a fault, until 00:0"
				if remedy := s.judge.Explain().Remedy; !strings.Contains(remedy, waits) {
					t.Errorf("the remedy is %q", remedy)
				}
				s.live(200)
				if s.closed > row.own+20 || s.outcome() != "till rolled back" {
					t.Errorf("closed for %d s, with the outcome %q", s.closed, s.outcome())
				}
			})
		})
		t.Run(name+", and a policy keeps the till unready", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newShop(t)
				s.probesSales, s.apps["till"].role = true, probation.Needed
				s.good("till", 44)
				s.bad("policy", 4)
				row.fault(s)
				s.live(60)
				if s.closed > row.own+20 {
					t.Errorf("closed for %d s", s.closed)
				}
			})
		})
	}
}

func TestUpgrades(t *testing.T) {
	upgrade := func(s *shop, r release, seconds int) {
		s.probesSales, s.apps["atoll"] = true, &app{releases: []release{{}}, upgrades: true}
		r.startsIn = restartsAfter
		s.apps["atoll"].releases[0].startsIn = restartsAfter
		s.runs("atoll", r, seconds)
	}
	play(t, []story{
		{"good", "", "", func(s *shop) { upgrade(s, release{}, 90) }},
		{"keeps the till unready, and closes the shop once", "atoll0", "atoll rolled back", func(s *shop) {
			upgrade(s, release{bad: true}, 900)
			if s.closed > 60 {
				s.Errorf("closed for %d s", s.closed)
			}
		}},
		{"a short outage follows", "", "", func(s *shop) { upgrade(s, release{}, 10); s.fails(20); s.live(90) }},
		{"a node dies", "", "", func(s *shop) { upgrade(s, release{}, 10); s.nodeDies(90); s.live(90) }},
		{"a power cut", "", "", func(s *shop) { upgrade(s, release{}, 20); s.boot(90); s.live(200) }},
		{"the provider fails after it has passed", "atoll0 atoll1", "", func(s *shop) { upgrade(s, release{}, 90); s.fails(36); s.live(900) }},
	})
}

// An upgrade, and the rollback of one, hand the records from one version to the other.
func TestRecordsOfTheFourthRelease(t *testing.T) {
	write := func(s *shop, more string) {
		s.kv.Values["probation/till"] = fmt.Appendf(nil, `{"app":"till","before":{"name":"till","bundle":"till0","size":0},`+
			`"key":%q,"bundle":"till1","since":"2026-12-01T10:00:00Z","group":"G"%s}`, version("till", 1).Key(), more)
		s.apps["till"] = &app{releases: []release{{}, {bad: true}}, assigned: 1, active: 1}
		s.boot(0)
	}
	play(t, []story{
		{"undecided", "till0", "till rolled back", func(s *shop) { write(s, ""); s.live(250) }},
		{"failed", "till0", "till rolled back", func(s *shop) { write(s, `,"failure":"closed"`); s.live(2) }},
		{"decided by 0.4 meanwhile", "till0", "till rolled back", func(s *shop) { s.good("till", 4); write(s, `,"failure":"closed"`); s.live(2) }},
		{"ended by 0.4 meanwhile", "", "", func(s *shop) { s.good("till", 4); delete(s.kv.Values, "probation/till"); s.boot(0); s.live(2) }},
		{"0.4 sees a rollback", "till0", "till undecided", func(s *shop) {
			s.bad("till", 30)
			p, err := records.ReadProbation(s.Context(), s.kv, "till")
			if err != nil || !p.ReturnsTo(version("till", 0).Key()) {
				s.Error(p, err)
			}
		}},
		{"a damaged record", "till0", "till rolled back", func(s *shop) {
			s.bad("till", 72)
			s.kv.Values["suspects"] = []byte(`{"changes":[null]}`)
			s.boot(0)
			s.live(60)
		}},
	})
}
