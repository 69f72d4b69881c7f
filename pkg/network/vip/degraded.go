package vip

import (
	"context"
	"time"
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
	// degradedFor is how long a leader may be unhealthy before it yields. Moving the address breaks connections and takes
	// 2.4 s, so a short stall, or the start after a power cut, is better waited out.
	degradedFor = 10 * time.Second
	// successorPause is the time between two searches for a healthy server.
	successorPause = 3 * time.Second
)

// seekSuccessor yields the leadership of a server that has been unhealthy for long, if another server is better off.
func (t *term) seekSuccessor(ctx context.Context, now time.Duration) {
	if !t.leading || t.cfg.Yield == nil || now < t.sick+degradedFor || !t.seeking.CompareAndSwap(false, true) {
		return
	}
	t.wg.Go(func() {
		defer t.seeking.Store(false)
		ctx, cancel := context.WithTimeout(ctx, yieldPause)
		defer cancel()
		if t.cfg.Degraded.Successor(ctx) && !t.cfg.Healthy() {
			t.cfg.Yield(ctx)
			<-ctx.Done() // writes wait during a handover, so one that has failed is not repeated soon
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(successorPause):
		}
	})
}
