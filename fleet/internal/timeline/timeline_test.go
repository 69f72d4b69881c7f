package timeline_test

import (
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/fleet/internal/timeline"
)

func want(t *testing.T, events []wire.Event, texts ...string) {
	t.Helper()
	var got []string
	for _, e := range events {
		got = append(got, e.Kind+" "+e.Text)
	}
	if !slices.Equal(got, texts) {
		t.Errorf("got %q, want %q", got, texts)
	}
}

func TestAppsThroughAReleaseAndARollback(t *testing.T) {
	var s timeline.Snapshot
	see := func(release string, state wire.State, bundle, wanted wire.Digest, text string) []wire.Event {
		return s.SeeApps([]wire.AppStatus{statustext.WithFacts(wire.AppStatus{Name: "pos", State: state, Bundle: bundle, Wanted: wanted, Text: text})}, &wire.Desired{Release: release}, nil, time.Now())
	}
	want(t, see("r-1", wire.StateProgressing, "a", "a", ""), "release r-1: updated pos")
	want(t, see("r-1", wire.StateHealthy, "a", "a", ""))
	want(t, see("r-1", wire.StatePending, "", "a", "")) // a new leader
	want(t, see("r-1", wire.StateHealthy, "a", "a", ""))
	want(t, see("r-1", wire.StateDegraded, "a", "a", "1 restart"), "app pos is failing: 1 restart")
	want(t, see("r-1", wire.StateDegraded, "a", "a", "2 restarts"))
	want(t, see("r-1", wire.StateHealthy, "a", "a", ""), "app pos is healthy again")
	want(t, see("r-2", wire.StateWaiting, "a", "b", "waits for db"))
	want(t, see("r-2", wire.StateProgressing, "b", "b", ""), "release r-2: updated pos")
	want(t, see("r-2", wire.StateRolledBack, "a", "b", "rolled back: it crashes"), "rollback pos: rolled back: it crashes")
	want(t, see("r-2", wire.StateProgressing, "a", "b", "rolling back: it crashes")) // a pod restarts
	want(t, see("r-2", wire.StateRolledBack, "a", "b", "rolled back: it crashes"))
	want(t, see("r-2", wire.StateProgressing, "b", "b", ""), "app pos is tried again")
	want(t, see("r-2", wire.StateRolledBack, "a", "b", "rolled back: it crashes"), "rollback pos: rolled back: it crashes")
	want(t, see("r-3", wire.StateHealthy, "c", "c", ""), "release r-3: updated pos")
	want(t, s.SeeApps(nil, &wire.Desired{Release: "r-4"}, nil, time.Now()), "release r-4: removed pos")
	want(t, see("r-5", wire.StateFailed, "", "d", "refused"), "release r-5: updated pos", "app pos is failing: refused")
	want(t, see("r-6", wire.StateProgressing, "", "", "being removed"), "release r-6: removed pos")
	want(t, s.SeeApps(nil, &wire.Desired{Release: "r-6"}, nil, time.Now()))
}

func TestAChangeOfVariablesIsAnActivation(t *testing.T) {
	s := timeline.Snapshot{Apps: map[string]timeline.AppState{"pos": {State: wire.StateHealthy, Wanted: "a"}}} // as 0.4 stored it
	with := func(currency string) *wire.Desired {
		return &wire.Desired{Release: "r-1", Apps: []wire.App{{Name: "pos", Bundle: "a", Variables: map[string]any{"currency": currency}}}}
	}
	see := func(active, assigned string, state wire.State) []wire.Event {
		return s.SeeApps([]wire.AppStatus{{Name: "pos", State: state, Bundle: "a", Wanted: "a"}}, with(active), with(assigned), time.Now())
	}
	want(t, see("EUR", "EUR", wire.StateHealthy))
	want(t, see("EUR", "CHF", wire.StateHealthy)) // staged
	want(t, see("CHF", "CHF", wire.StateProgressing), "release r-1: updated pos")
	want(t, see("EUR", "CHF", wire.StateRolledBack), "rollback pos: rolled back")
}

func TestNodesDevicesAndOperations(t *testing.T) {
	type nodes = map[string]timeline.NodeState
	var s timeline.Snapshot
	now, up := time.Now(), timeline.NodeState{Ready: true, Kernel: "6.1"}
	want(t, s.SeeNodes(nodes{"n1": up, "n2": up}, now), "node 2 nodes: n1, n2")
	want(t, s.SeeNodes(nil, now))
	want(t, s.SeeNodes(nodes{"n1": {Kernel: "6.1"}, "n2": up}, now), "node node n1 is down")
	want(t, s.SeeNodes(nodes{"n1": {Ready: true, Kernel: "6.2"}, "n3": up}, now),
		"node node n1 is up", "node node n1 runs kernel 6.2, before: 6.1", "node node n3 joined", "node node n2 was removed")

	want(t, s.SeeDevices([]wire.Device{{Name: "fridge", Alarm: "9 °C"}}, now), "device device fridge: 9 °C")
	want(t, s.SeeDevices([]wire.Device{{Name: "fridge", Problem: "no answer"}}, now))
	want(t, s.SeeDevices([]wire.Device{{Name: "fridge"}}, now), "device device fridge: the alarm has ended")

	reboot := wire.Turn{Operation: "reboot", Node: "n1"}
	want(t, s.SeeOperations(reboot, nil, now), "operation the reboot of node n1 has begun")
	want(t, s.SeeOperations(reboot, &wire.Hold{Reason: "stocktake"}, now), "operation changes are on hold at the site: stocktake")
	want(t, s.SeeOperations(wire.Turn{}, nil, now), "operation the reboot of node n1 has ended", "operation the hold at the site has ended")
}
