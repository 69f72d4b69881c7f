package failover

import (
	"context"
	"time"

	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/podfreezer"
)

const (
	// contactWithin is two questions. An election takes as long, but hinders all servers alike.
	contactWithin = 2 * time.Second
	// resumeWithin is how long a node that is in contact again may take to thaw its pods.
	resumeWithin = 10 * time.Second
)

// Stop carries out the leader's order on this node, and reports whether it has. The pods are killed, so that their
// clients reconnect at once, and stay frozen until the Node no longer has the order.
func (f *Fence) Stop(order fitness.Order) bool {
	if f.cfg.Freezer.Usable() != nil {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.doubt = true
	f.doubts++ // a thaw that is under way rests on a Node from before the order
	return podfreezer.Stop(f.cfg.Freezer, order.Pods) == nil
}

// Check makes a server unfit that has lost the datastore's leader, or whose pods stay frozen for whatever reason.
func (f *Fence) Check() *fitness.Check {
	cutOff := fitness.Trouble{
		Cause: "it cannot reach the datastore's leader", Symptom: true,
		Remedy: "check its cable, the switch, and any firewall between the servers",
	}
	work := func(context.Context) fitness.Trouble {
		s, trouble := f.snapshot(), cutOff
		switch {
		case s.obeyed == 0:
		case time.Since(s.contact) >= contactWithin:
			trouble.Delay = time.Since(s.contact)
			return trouble
		case !s.cutAt.IsZero() && (s.backAt.IsZero() || time.Since(s.backAt) >= resumeWithin):
			trouble.Delay = time.Since(s.cutAt)
			return trouble
		}
		return fitness.Trouble{}
	}
	return &fitness.Check{Work: work, Late: cutOff, Within: 2 * time.Second}
}
