package probation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// After a power cut in the middle of a trial the pods have to start again, which is no fault of the release, whatever has passed of its time.
func TestTimeOfATrialAfterAPowerCut(t *testing.T) {
	const rule, whole = 2 * time.Minute, 5 * time.Minute
	for _, row := range []struct {
		name        string
		began, seen time.Duration // ago
		rule, all   bool          // too late for them
	}{
		{"just begun", 0, 0, false, false},
		{"back after an hour without power", time.Hour, 0, false, false},
		{"pods start", time.Hour, 50 * time.Second, false, false},
		{"half of the rule's time was seen", time.Hour, 61 * time.Second, true, false},
		{"half of all was seen", time.Hour, 151 * time.Second, true, true},
		{"no cut", 3 * time.Minute, 3 * time.Minute, true, false},
		{"a clock that was set back", -time.Hour, 3 * time.Minute, true, false},
	} {
		now := time.Now()
		s := Trial{Key: "new", Clock: &Clock{TriedAt: now.Add(-row.seen)}, Record: &records.Trial{Trying: "new", Since: now.Add(-row.began)}}
		if late := s.Late(rule, time.Time{}, now); late != row.rule {
			t.Errorf("%s: too late for the rule: %v", row.name, late)
		}
		if late := s.Late(whole, time.Time{}, now); late != row.all {
			t.Errorf("%s: too late for the app: %v", row.name, late)
		}
	}
}

// A release was well in the evening, and the shop closed. In the morning it has all of its time to start again.
func TestTimeOfTheMorningAfter(t *testing.T) {
	good := &wire.App{Name: "pos", Bundle: wire.DigestOf([]byte("2"))}
	for _, row := range []struct {
		seen time.Duration
		late bool
	}{{3 * time.Minute, false}, {6 * time.Minute, true}} {
		now := time.Now()
		record := &records.Trial{Good: good, Before: &wire.App{Name: "pos"}, Since: now.Add(-10 * time.Hour)}
		s := Trial{Key: good.Key(), Deadline: 5 * time.Minute, Clock: &Clock{TriedAt: now.Add(-row.seen)}, Record: record}
		if late := s.Late(time.Minute, time.Time{}, now); late != row.late {
			t.Errorf("after %s of the morning: too late: %t", row.seen, late)
		}
		s.Clock.WellAt = s.Clock.TriedAt
		if settled := s.Rule(Applied, now) == EndWatch; settled != row.late {
			t.Errorf("after %s of the morning: it stays: %t", row.seen, settled)
		}
	}
}

// A program that ends some seconds after its start is not taken for well in between.
func TestSteady(t *testing.T) {
	well, broken := health.Verdict{State: wire.StateHealthy}, health.Verdict{State: wire.StateProgressing, Text: "crashes"}
	s := Trial{Key: "new", Clock: &Clock{}, Record: &records.Trial{Trying: "new"}}
	if v := s.Steady(well, false, 10*time.Second, time.Now()); v != well {
		t.Errorf("an app without pods: %+v", v)
	}
	now := time.Now()
	for i, row := range []struct {
		after   time.Duration
		v       health.Verdict
		settled bool
	}{{0, well, false}, {6 * time.Second, well, false}, {8 * time.Second, broken, false}, {11 * time.Second, well, false}, {20 * time.Second, well, false}, {21 * time.Second, well, true}} {
		v := s.Steady(row.v, true, 10*time.Second, now.Add(row.after))
		if (v.State == wire.StateHealthy) != row.settled || (!row.settled && !strings.Contains(v.Text, "crashes") && !strings.Contains(v.Text, "watched")) {
			t.Errorf("look %d: %+v", i, v)
		}
	}
}

func TestANodeFailureExtendsTheWatch(t *testing.T) {
	released := time.Now()
	for name, row := range map[string]struct {
		transition, now time.Duration
		excused         bool
	}{
		"just before the deadline": {292 * time.Second, 301 * time.Second, true},
		"before the release":       {-time.Second, time.Minute, false},
		"pods have had their time": {time.Minute, 301 * time.Second, false},
		"nodes keep failing":       {15 * time.Minute, 16 * time.Minute, false},
	} {
		got := failsOver(released, released.Add(row.transition), released.Add(row.now), 5*time.Minute)
		if got != row.excused {
			t.Errorf("%s: excused is %t", name, got)
		}
	}
}

func TestARecoveryOutlastsTheDefaultDeadline(t *testing.T) {
	began := time.Now()
	deadline := health.Deadline(wire.Progress{})
	s := Trial{Key: "new", Deadline: deadline, Clock: &Clock{TriedAt: began}, Record: &records.Trial{Trying: "new", Since: began}}
	for passed := time.Duration(0); passed < 10*time.Minute; passed += 3 * time.Second {
		now := began.Add(passed)
		s.Clock.NoteWaits(false, true, now)
		if late := s.Late(deadline, time.Time{}, now); late != (passed > 8*time.Minute) {
			t.Fatalf("after %s of recovery, late is %t", passed, late)
		}
	}
}

func TestRulings(t *testing.T) {
	old, release := wire.App{Name: "pos", Bundle: "1"}, wire.App{Name: "pos", Bundle: "2"}
	for _, row := range []struct {
		stage Stage
		back  []Finding
	}{
		{OnTrial, []Finding{NotApplied, HookFailed, Unhealthy}},
		{Watched, []Finding{Unhealthy, Breached}},
		{Measured, []Finding{Breached}},
		{Proven, nil},
	} {
		for found := Applied; found <= RulesSettled; found++ {
			now := time.Now()
			s := Trial{Key: release.Key(), Deadline: time.Minute, Clock: &Clock{TriedAt: now}, Record: &records.Trial{Good: &old}}
			s.Begin(nil, now)
			for _, next := range []func(){func() { s.Pass(release, true, true) }, s.EndWatch, s.EndMeasuring}[:row.stage-OnTrial] {
				next()
			}
			now = now.Add(time.Hour)
			held := s
			held.Hold = true
			back := s.Rule(found, now) == RollBack
			if s.Stage() != row.stage || back != slices.Contains(row.back, found) || held.Rule(found, now) == RollBack {
				t.Errorf("stage %d, finding %d: the stage is %d, and the ruling %d", row.stage, found, s.Stage(), s.Rule(found, now))
			}
			if !back {
				continue
			}
			s.RollBack(found, "why")
			if run, _ := s.Record.Effective(release, s.Key); s.Stage() != Rejected || run.Bundle != old.Bundle {
				t.Errorf("stage %d, finding %d: %s runs after the rollback", row.stage, found, run.Bundle)
			}
		}
	}
}

func TestTheSameMistakeFailsInTheNextRelease(t *testing.T) {
	record := &records.Trial{Good: &wire.App{Name: "pos"}}
	Trial{Record: record, Key: "typo"}.Begin([]records.Service{{Name: "till"}}, time.Now())
	Trial{Record: record, Key: "still a typo"}.Begin(nil, time.Now())
	if len(record.Serving) != 1 {
		t.Errorf("the Services are %v", record.Serving)
	}
}
