package node

import (
	"sync/atomic"

	"github.com/atollhq/atoll/pkg/host/diskqueue"
	"github.com/atollhq/atoll/pkg/trade/podguard"
)

// diskLoad tells the parts that judge a server's disk when it is slow for a known cause. They may start before
// addWorkload has filled it.
type diskLoad struct {
	queues atomic.Pointer[diskqueue.Keeper]
	guard  atomic.Pointer[podguard.Guard]
}

// relieving reports whether a pod that saturates a disk has just been slowed.
func (d *diskLoad) relieving() bool {
	guard := d.guard.Load()
	return guard != nil && guard.Relieving()
}

// busy also covers bulk work behind a short queue, which delays flushes a little for as long as it lasts.
func (d *diskLoad) busy() bool {
	queues := d.queues.Load()
	return d.relieving() || (queues != nil && queues.Bulk())
}
