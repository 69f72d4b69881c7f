package operation

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestNoCellIsEmpty(t *testing.T) {
	seen := map[Name]bool{}
	for _, row := range Table {
		if seen[row.Fact] {
			t.Errorf("%s has two rows", row.Fact)
		}
		seen[row.Fact] = true
		for i, op := range Operations {
			if row.Actions[i] == 0 {
				t.Errorf("%s has no action for %s", op, row.Fact)
			}
		}
	}
}

func TestNoOperationDelaysARepair(t *testing.T) {
	for _, other := range Operations {
		for _, op := range []Name{Fix, Undo, Rekey} {
			if d := Decide(op, Facts{other: "under way"}, 0); d.Reason != "" && op != other {
				t.Errorf("%s waits for %s", op, other)
			}
		}
	}
}

func TestAYieldEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Stopwatch
		f := Facts{Run: "a run"}
		for range 2 { // the next night has its own patience
			began := time.Now()
			for s.Decide(HostUpdate, f).Reason != "" && time.Since(began) < 2*Patience {
				time.Sleep(time.Second)
			}
			if waited := time.Since(began); waited != Patience {
				t.Errorf("the update has waited %s for a run", waited)
			}
			time.Sleep(24 * time.Hour)
		}
		if d := Decide(HostUpdate, Facts{Run: "a run", Reboot: "a reboot"}, 2*Patience); d.Fact != Reboot {
			t.Errorf("the wait for a reboot has ended too: %+v", d)
		}
	})
}
