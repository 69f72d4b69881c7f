package channel

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/pace"
)

// Budget bounds how fast a site reads what is long. The zero value has no bound. Whoever reads slowly makes the other side send slowly:
// a stream has a window.
type Budget struct {
	perSecond atomic.Int64
	limiter   pace.Limiter
}

// Set changes the bound; 0 is none.
func (b *Budget) Set(bytesPerSecond int64) { b.perSecond.Store(bytesPerSecond) }

// pay books n bytes and returns how long to wait for them.
func (b *Budget) pay(n int, now time.Time) time.Duration {
	return b.limiter.Reserve(now, n, b.perSecond.Load())
}

// Reader returns body, read no faster than the budget allows.
func (b *Budget) Reader(ctx context.Context, body io.ReadCloser) io.ReadCloser {
	return b.limiter.Reader(ctx, body, b.perSecond.Load)
}
