package endpoints

import (
	"context"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// renewalSlack is how late a renewal of the Lease may be. The kubelet renews every quarter of the Lease's duration.
	renewalSlack = 2 * time.Second
	// firstRenewal is how long a kubelet that has registered may take to create its Lease. Pods can start before that.
	firstRenewal = 10 * time.Second
	leaseTimeout = 1500 * time.Millisecond
	// maxLinger covers the controllers' start and the failover of a node that stays dead after quorum has returned.
	maxLinger = time.Minute
)

// heartbeat decides from the node's own Lease whether the stored endpoints can be trusted. One rule thus covers lost
// quorum, a full or external datastore, and an agent that reaches no server.
type heartbeat struct {
	renewed      time.Time // as last read
	due          time.Time // monotonic; when the next renewal must have been stored
	failingSince time.Time // zero while renewals are stored
	lingerUntil  time.Time
}

// note takes the result of reading the Lease, and returns how long to wait before the next read.
func (h *heartbeat) note(lease *coordinationv1.Lease, err error, now time.Time) time.Duration {
	switch {
	case apierrors.IsNotFound(err) && h.due.IsZero():
		h.due = now.Add(firstRenewal + renewalSlack)
	case err == nil && lease.Spec.RenewTime != nil && lease.Spec.LeaseDurationSeconds != nil:
		if renewed := lease.Spec.RenewTime.Time; !renewed.Equal(h.renewed) {
			// This process wrote the time, but the clock may have been stepped back since.
			age := max(0, now.Sub(renewed))
			interval := time.Duration(*lease.Spec.LeaseDurationSeconds) * time.Second / 4
			h.renewed, h.due = renewed, now.Add(interval+renewalSlack-age)
		}
	}
	if !now.Before(h.due) {
		if h.failingSince.IsZero() {
			h.failingSince = now
		}
		return time.Second
	}
	if !h.failingSince.IsZero() {
		// The stored endpoints need time to catch up, but a node that merely restarted has nothing to wait for.
		if until := now.Add(min(now.Sub(h.failingSince), maxLinger)); until.After(h.lingerUntil) {
			h.lingerUntil = until
		}
		h.failingSince = time.Time{}
	}
	return h.due.Sub(now)
}

func (h *heartbeat) correcting(now time.Time) bool {
	return !h.failingSince.IsZero() || now.Before(h.lingerUntil)
}

// followLease reads the Lease once per renewal, which is all that the view sends while writes work.
func (v *View) followLease(ctx context.Context, read chan<- struct{}) {
	for {
		within, cancel := context.WithTimeout(ctx, leaseTimeout)
		lease, err := v.cfg.Lease(within)
		cancel()
		v.mu.Lock()
		wait := v.heartbeat.note(lease, err, time.Now())
		v.mu.Unlock()
		loop.Wake(read)
		if !retry.Sleep(ctx, wait) {
			return
		}
	}
}
