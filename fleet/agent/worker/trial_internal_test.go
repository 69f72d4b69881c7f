package worker

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/cluster"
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
		s := &appState{triedAt: time.Now().Add(-row.seen), trial: &records.Trial{Since: time.Now().Add(-row.began)}}
		if late := s.spent(rule) > rule; late != row.rule {
			t.Errorf("%s: too late for the rule: %v", row.name, late)
		}
		if late := s.spent(whole) > whole; late != row.all {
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
		s := &appState{triedAt: time.Now().Add(-row.seen), trial: &records.Trial{Good: good, Before: &wire.App{Name: "pos"}, Since: time.Now().Add(-10 * time.Hour)}}
		if late := s.late(good.Key())(time.Minute); late != row.late {
			t.Errorf("after %s of the morning: too late: %t", row.seen, late)
		}
		s.wellAt = s.triedAt
		if settled := s.settled(); settled != row.late {
			t.Errorf("after %s of the morning: it stays: %t", row.seen, settled)
		}
	}
}

// A program that ends some seconds after its start is not taken for well in between.
func TestSteady(t *testing.T) {
	well, broken := health.Verdict{State: wire.StateHealthy}, health.Verdict{State: wire.StateProgressing, Text: "crashes"}
	s := &appState{objects: []cluster.Ref{{Version: "v1", Kind: "ConfigMap"}}}
	if v := s.steady(well, time.Now(), true, 10*time.Second); v != well {
		t.Errorf("an app without pods: %+v", v)
	}
	s.objects = append(s.objects, cluster.Ref{Group: "apps", Version: "v1", Kind: "Deployment"})
	now := time.Now()
	for i, row := range []struct {
		after   time.Duration
		v       health.Verdict
		settled bool
	}{{0, well, false}, {6 * time.Second, well, false}, {8 * time.Second, broken, false}, {11 * time.Second, well, false}, {20 * time.Second, well, false}, {21 * time.Second, well, true}} {
		v := s.steady(row.v, now.Add(row.after), true, 10*time.Second)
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
