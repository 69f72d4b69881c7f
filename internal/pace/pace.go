// Package pace limits the byte rate of transfers, with golang.org/x/time/rate.
package pace

import (
	"context"
	"io"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/atollhq/atoll/internal/retry"
)

// Limiter shares one rate between transfers. The zero value is ready. Each call names the rate, so a changed setting
// applies to transfers in progress. A rate of 0 is no limit.
type Limiter struct {
	mu     sync.Mutex // the burst must not shrink during a reservation
	bucket rate.Limiter
}

// Reserve accounts for n bytes, and returns how long the transfer must pause.
func (l *Limiter) Reserve(now time.Time, n int, bytesPerSecond int64) (pause time.Duration) {
	if bytesPerSecond <= 0 {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	// 50 ms of credit make up for timers that fire late, and are too little to fill the queue of a thin uplink.
	burst := int(min(bytesPerSecond/20+1, 1<<30))
	l.bucket.SetLimitAt(now, rate.Limit(bytesPerSecond))
	l.bucket.SetBurstAt(now, burst)
	for ; n > 0; n -= burst {
		pause = l.bucket.ReserveN(now, min(n, burst)).DelayFrom(now)
	}
	return pause
}

// Reader returns body, read no faster than the rate. A pause ends with an error when ctx ends.
func (l *Limiter) Reader(ctx context.Context, body io.ReadCloser, bytesPerSecond func() int64) io.ReadCloser {
	return &reader{body, func(n int) error {
		if pause := l.Reserve(time.Now(), n, bytesPerSecond()); pause > 0 && !retry.Sleep(ctx, pause) {
			return ctx.Err()
		}
		return nil
	}}
}

type reader struct {
	io.ReadCloser
	wait func(n int) error
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p[:min(len(p), 8<<10)])
	if err := r.wait(n); err != nil {
		return n, err
	}
	return n, err
}
