package worker

import (
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestHealthyAppWakesOthers(t *testing.T) {
	s := report.NewStates()
	w := New(Config{}, nil, s, 1)
	defer w.queue.ShutDown()
	now := wire.DigestOf([]byte("now"))
	want := &wire.Desired{Apps: []wire.App{{Name: "ledger", Bundle: now}, {Name: "not-looked-at", Bundle: now}}}
	for name, st := range map[string]wire.AppStatus{
		"waits":                  {State: wire.StateWaiting, Wanted: now},
		"failed-for-a-namespace": {State: wire.StateFailed, Wanted: now},
		"looked-at-just-now":     {State: wire.StatePending, Wanted: now}, // it may have found the ledger not healthy yet
		"well":                   {State: wire.StateHealthy, Wanted: now},
		"starts":                 {State: wire.StateProgressing, Wanted: now},
	} {
		st.Name = name
		s.Set(st)
		want.Apps = append(want.Apps, wire.App{Name: name, Bundle: now})
	}
	w.wakeOthers(want, "ledger")
	var woken []string
	for w.queue.Len() > 0 {
		name, _ := w.queue.Get()
		woken = append(woken, name)
	}
	slices.Sort(woken)
	if !slices.Equal(woken, []string{"failed-for-a-namespace", "looked-at-just-now", "not-looked-at", "waits"}) {
		t.Errorf("looks at %v", woken)
	}
}
