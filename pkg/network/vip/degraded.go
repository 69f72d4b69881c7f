package vip

import (
	"context"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

// Degraded lets a leader that is not Healthy hold the address while it still routes traffic to pods. Ingresses and
// Services work without the API, so a stalled API is no reason to leave the tills without an address.
type Degraded struct {
	// Routes reports whether this server can route the LAN's requests to pods.
	Routes func() bool
	// Successor reports whether another server is healthy. Config.Yield is called only then.
	Successor func(ctx context.Context) bool
}

const (
	// successorChecks in a row, successorPause apart, must find this server unhealthy and another healthy: 10 s in all.
	// A move breaks long-lived connections. That is not worth it for a short stall, nor after a power cut, when the
	// servers become healthy within seconds of each other.
	successorChecks = 5
	successorPause  = 2 * time.Second
)

// seekSuccessor yields the leadership of an unhealthy server once another server has been better off for a while.
func (t *term) seekSuccessor(ctx context.Context) {
	if !t.leading || t.cfg.Yield == nil || !t.seeking.CompareAndSwap(false, true) {
		return
	}
	number := t.number
	t.wg.Go(func() {
		defer t.seeking.Store(false)
		if t.outdone(ctx, number) {
			ctx, cancel := context.WithTimeout(ctx, yieldPause)
			defer cancel()
			t.cfg.Yield(ctx)
			<-ctx.Done() // writes wait during a handover, so one that has failed is not repeated soon
		}
	})
}

// outdone reports whether all checks find a successor while this server leads in the given term and is unhealthy.
func (h *Holder) outdone(ctx context.Context, term uint64) bool {
	for range successorChecks {
		if !retry.Sleep(ctx, successorPause) {
			return false
		}
		if n, leading := h.cfg.Leadership.Term(); n != term || !leading || h.cfg.Healthy() || !h.cfg.Degraded.Successor(ctx) {
			return false
		}
	}
	return !h.cfg.Healthy()
}
