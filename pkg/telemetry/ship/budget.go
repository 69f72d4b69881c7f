package ship

import (
	"math"
	"time"

	"golang.org/x/time/rate"
)

// What HTTP, the channel, TLS and TCP add on the uplink, in both directions, roughly.
const (
	requestOverheadBytes = 800
	batchOverheadBytes   = 16
)

// budget is a token bucket of bytes. A new leader starts with an hour's worth, and a quiet site saves up six hours' worth
// for a backlog.
type budget struct {
	bucket rate.Limiter
	at     time.Time
}

func (b *budget) take(cost, perDay int64, now time.Time) bool {
	if b.at.IsZero() {
		b.at = now.Add(-time.Hour)
	}
	// As of the last call, so that a raised budget ships the backlog in this round and not in the next.
	b.bucket.SetLimitAt(b.at, rate.Limit(perDay)/(24*60*60))
	b.bucket.SetBurstAt(b.at, int(min(max(perDay/4, largestBatchBytes), math.MaxInt)))
	b.at = now
	return b.bucket.AllowN(now, int(cost))
}

// largestBatchBytes must fit into the bucket, or such a batch would block its queue for good.
const largestBatchBytes = 3 << 20

// pause keeps a receiver that is down from using up a metered uplink with retries.
type pause struct {
	since, until time.Time
	err          error
}

// fail waits as long as the failure has lasted, but no longer than a minute for each 2 KB that a retry costs.
func (p *pause) fail(now time.Time, wastedBytes int, err error) {
	if p.since.IsZero() {
		p.since = now
	}
	p.until, p.err = now.Add(min(now.Sub(p.since), time.Duration(wastedBytes)*time.Minute/2000, 30*time.Minute)), err
}
