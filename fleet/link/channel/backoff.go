package channel

import (
	"math/rand/v2"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

// backoff says when to try again. It is a pure function of what happened, and of chance.
type backoff struct {
	failures int
	over     time.Duration // over which the hub wants sites to come back; it knows how many there are
	after    time.Duration // that the hub asked for
	refused  bool          // for a reason that does not pass by itself

	intercepted bool // the attempt ended before the hub
	unreached   bool // the attempt opened no connection
}

const (
	retryFirst   = time.Second
	retryMost    = 15 * time.Minute
	retryRefused = time.Minute
	patience     = 6 // attempts before the pauses grow: a hub that restarts is soon back, and an attempt costs two packets

	// retryIntercepted replaces retryMost, because somebody who has signed in at a captive portal waits for the site.
	retryIntercepted = 2 * time.Minute
	// retryUnreached replaces retryMost while no connection opens. Such an attempt costs the hub nothing, and only the
	// next attempt can tell the site that its uplink is back.
	retryUnreached = 30 * time.Second
)

// next is the pause before the next attempt: anywhere below its bound, so that thousands do not come together.
func (b backoff) next(chance func() float64) time.Duration {
	if b.after > 0 {
		return b.after + time.Duration(chance()*float64(time.Second))
	}
	bound := max(retryFirst, b.over)
	if b.refused {
		bound = max(bound, retryRefused)
	}
	// Sites must spread over the whole bound, and retry.Delay would spread them over a quarter.
	bound = retry.Exact(bound, retryMost, b.failures-patience)
	switch {
	case b.intercepted:
		bound = min(bound, max(retryIntercepted, b.over))
	case b.unreached:
		bound = min(bound, max(retryUnreached, b.over))
	}
	pause := time.Duration(chance() * float64(bound))
	if b.failures > 1 || b.refused {
		pause = max(pause, bound/4) // somebody who is refused again and again is not to hammer
	}
	return pause
}

func chance() float64 { return rand.Float64() }
