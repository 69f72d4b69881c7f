package report

import (
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestStatesAreSentWhenTheyChange(t *testing.T) {
	s := NewStates()
	s.Set(wire.AppStatus{Name: "a", State: wire.StateHealthy})
	s.Set(wire.AppStatus{Name: "b", State: wire.StateFailed, Text: "no\nroom"})
	apps, _, _ := s.Unsent(false)
	if len(apps) != 2 || apps[1].Text != "no room" {
		t.Fatalf("unsent %+v", apps)
	}
	s.Confirm(apps, nil)
	<-s.Changed
	s.Set(wire.AppStatus{Name: "a", State: wire.StateHealthy})
	select {
	case <-s.Changed:
		t.Error("the same again is news")
	default:
	}
	s.Forget("b")
	if apps, gone, _ := s.Unsent(false); len(apps) != 0 || !slices.Equal(gone, []string{"b"}) {
		t.Errorf("unsent %v, gone %v", apps, gone)
	}
	if s.Whole() {
		t.Error("nobody has said which apps there are, and all are known")
	}
	s.Expect([]string{"a", "c"})
	if s.Whole() {
		t.Error("c has no state")
	}
	s.Set(wire.AppStatus{Name: "c", State: wire.StatePending})
	if !s.Whole() {
		t.Error("all have a state")
	}
	s.Forget("c")
	if apps, _, _ := s.Unsent(true); len(apps) != 1 {
		t.Errorf("all are %v", apps)
	}
}

// The worker filters its list of apps in place after it has called Expect. An empty name among the expected apps would
// stop the next full report, the site's history and a move to another hub.
func TestExpectedAppsOutliveTheCallersList(t *testing.T) {
	s := NewStates()
	apps := []string{"db", "settings", "till"}
	s.Expect(apps)
	for _, name := range apps {
		s.Set(wire.AppStatus{Name: name, State: wire.StateHealthy})
	}
	clear(apps)
	if !s.Whole() {
		t.Errorf("every app has a state, but the expected apps are %q", s.wanted)
	}
}
