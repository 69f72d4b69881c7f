package activator

import (
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Contact is what this server has heard from the hub in its term. A channel may look open long after the uplink was
// cut, so only an answer counts as contact. Its times are monotonic.
type Contact struct {
	patience time.Duration // how long an answer counts, and how long the site waits for one
	hello    func()        // asks the hub again
	online   func() bool

	mu         sync.Mutex
	generation int64
	hubTime    time.Time
	heardAt    time.Time // zero before the first answer
	askedAt    time.Time // since when an answer is outstanding; zero if none is
}

// Heard notes that the hub has named a generation at a time of its clock.
func (c *Contact) Heard(generation int64, hubTime time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.generation, c.hubTime, c.heardAt, c.askedAt = generation, hubTime.UTC(), time.Now(), time.Time{}
}

// Fetched notes the generation of a document, which may be newer than the one that the hub had announced.
func (c *Contact) Fetched(generation int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.generation = generation
}

// update writes the last answer into a record. The hub's time is carried forward by the monotonic clock, so the skew
// also shows a jump of the site's clock since then.
func (c *Contact) update(r *Record, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.heardAt.IsZero() || c.generation == 0 {
		return
	}
	r.Generation, r.ConfirmedAt = c.generation, c.hubTime
	skew := c.hubTime.Add(time.Since(c.heardAt)).Sub(now.Round(0))
	if (skew - r.Skew).Abs() > activation.ClockTolerance/10 { // the record is written whenever it changes
		r.Skew = skew.Round(time.Second)
	}
}

func (c *Contact) state() activation.Contact {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.askedAt.IsZero() && !c.online() {
		c.askedAt = time.Now()
	}
	switch {
	case !c.heardAt.IsZero() && time.Since(c.heardAt) < c.patience:
		return activation.Connected
	case !c.askedAt.IsZero() && time.Since(c.askedAt) > c.patience:
		return activation.CutOff
	}
	return activation.Asking
}

// keepFresh asks the hub when its answer could end a wait, and often enough to keep the approval from running low.
func (c *Contact) keepFresh(waits map[string]activation.Decision, approval time.Duration) {
	if len(waits) == 0 {
		return
	}
	every := max(approval/4, c.patience)
	for _, d := range waits {
		if d.Reason == wire.WaitQueued || d.Reason == wire.WaitExpired || d.Reason == wire.WaitClock {
			every = c.patience
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.askedAt.IsZero() && time.Since(c.heardAt) >= every {
		c.askedAt = time.Now()
		c.hello()
	}
}
