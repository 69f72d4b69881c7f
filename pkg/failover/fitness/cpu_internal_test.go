package fitness

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestANewLeaderMayKeepItsCPUBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leads := false
		m := NewMonitor(Config{
			Self: "a", Quorum: func() bool { return true },
			Servers: func() []Server { return []Server{{Name: "a", Leads: leads}, {Name: "b"}, {Name: "c"}} },
		})
		m.Started()
		for _, step := range []struct {
			after           time.Duration
			leads, suspects bool
		}{{busyAfterStart, false, true}, {time.Second, true, false}, {busyAfterStart / 2, true, false}, {busyAfterStart / 2, true, true}} {
			time.Sleep(step.after)
			leads = step.leads
			m.refresh()
			m.peers["b"].answers.set(time.Now().Add(-time.Second), strained)
			if got := m.suspectsCPU(); got != step.suspects {
				t.Errorf("%+v: the CPU is checked: %t", step, got)
			}
		}
	})
}
