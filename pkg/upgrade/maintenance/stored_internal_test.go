package maintenance

import (
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredTurn(t *testing.T) {
	for name, want := range map[string]operation.Name{"882947c5/site/turn.json": operation.Reboot, "4ed177bf/site/turn.json": operation.Upgrade} {
		lease := releasedtest.Object[*coordinationv1.Lease](t, name)
		lease.Spec.AcquireTime.Time = time.Now() // a turn ends by itself
		if turn := turnOf(lease); lease.Name != leaseName || turn.Operation != want || turn.Node != "n2" || turn.Since.IsZero() {
			t.Errorf("%s: the Lease %s has the turn %+v", name, lease.Name, turn)
		}
	}
}

func TestStoredBaseline(t *testing.T) {
	const name = "4ed177bf/site/drain.json"
	releasedtest.Whole(t, releasedtest.Read(t, name), releasedtest.Object[Baseline](t, name))
}
