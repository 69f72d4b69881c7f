package failover

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/pkg/failover/fitness"
)

// resumeWithin is how long a node that is in contact again may take to thaw its pods.
const resumeWithin = thawAfter + 5*time.Second

// Stop carries out the leader's order on this node, and reports whether it has. The pods are killed, so that their
// clients reconnect at once, and stay frozen until the Node no longer has the order.
func (f *Fence) Stop(order fitness.Order) bool {
	if f.cfg.Freezer.Usable() != nil {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lapses++ // a thaw that is under way rests on a Node from before the order
	f.leftovers = true
	for _, uid := range order.Pods {
		if f.cfg.Freezer.Freeze(types.UID(uid)) != nil {
			return false
		}
		_ = f.cfg.Freezer.Kill(types.UID(uid)) // a pod that survives is still frozen
	}
	return true
}

// Check makes the node's frozen pods count against its fitness. The leader then moves them, whatever has frozen them.
func (f *Fence) Check() *fitness.Check {
	cutOff := fitness.Trouble{
		Cause: "it cannot reach the datastore's leader", Symptom: true,
		Remedy: "check its cable, the switch, and any firewall between the servers",
	}
	work := func(context.Context) fitness.Trouble {
		s := f.snapshot()
		resuming := time.Since(s.last) < s.obeyed && time.Since(s.since) < resumeWithin
		if s.cutAt.IsZero() || resuming {
			return fitness.Trouble{}
		}
		trouble := cutOff
		trouble.Delay = time.Since(s.cutAt)
		return trouble
	}
	return &fitness.Check{Work: work, Late: cutOff, Within: contactEvery}
}
