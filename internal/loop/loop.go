// Package loop paces reconcile loops: by a ticker, or by a channel that other goroutines wake.
package loop

import (
	"context"
	"iter"
	"time"
)

// Wake signals c and never blocks. With a buffer of one, all signals during a reconcile cause one more reconcile.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Wait blocks until c is signalled or closed. The result is false if ctx ends first.
func Wait(ctx context.Context, c <-chan struct{}) bool { return WaitUntil(ctx, c, nil) }

// WaitUntil is like Wait, but also returns true when timer fires. A nil timer never fires.
func WaitUntil(ctx context.Context, c <-chan struct{}, timer <-chan time.Time) bool {
	select {
	case <-ctx.Done():
		return false
	case <-c:
	case <-timer:
	}
	return true
}

// Every yields after each period, until ctx ends. As with time.Ticker, the loop body's time counts towards the period.
func Every(ctx context.Context, period time.Duration) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		tick := time.NewTicker(period)
		defer tick.Stop()
		for WaitUntil(ctx, nil, tick.C) && yield(struct{}{}) {
		}
	}
}

// NowAndEvery is like Every, but also yields at once, even if ctx has ended.
func NowAndEvery(ctx context.Context, period time.Duration) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		tick := time.NewTicker(period)
		defer tick.Stop()
		for yield(struct{}{}) && WaitUntil(ctx, nil, tick.C) {
		}
	}
}
