// Package retry provides a sleep that ends with its context, and exponential backoff with jitter.
//
// Jitter only shortens a delay, so a failover time or a documented limit that is computed from First and Max holds.
// Controllers that retry many objects independently use client-go's workqueue.
package retry

import (
	"context"
	"math/rand/v2"
	"time"
)

// Sleep waits for d or until ctx ends, and reports whether ctx is still active. Sleep adds no jitter.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Backoff yields delays that double from First up to Max. Both must be set. Not safe for concurrent use.
type Backoff struct {
	First, Max time.Duration

	retries int
}

// Next returns the delay before the next attempt, with jitter.
func (b *Backoff) Next() time.Duration {
	b.retries++
	return Delay(b.First, b.Max, b.retries-1)
}

// Wait sleeps for the next delay, and reports whether ctx is still active.
func (b *Backoff) Wait(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Reset starts again at First. Call it after a success.
func (b *Backoff) Reset() { b.retries = 0 }

// Delay is Backoff for callers that keep the count of retries themselves: Exact, shortened at random by up to a
// quarter, so that sites that failed together drift apart.
func Delay(first, limit time.Duration, retries int) time.Duration {
	d := Exact(first, limit, retries)
	return d - rand.N(d/4+1)
}

// Exact returns first, doubled once for each earlier retry, and at most limit. There is no jitter, which suits
// timeouts, hold-down times and pure decisions.
func Exact(first, limit time.Duration, retries int) time.Duration {
	first, retries = max(first, 0), max(retries, 0)
	if first > limit>>retries { // shifting first instead could overflow
		return max(limit, 0)
	}
	return first << retries
}
