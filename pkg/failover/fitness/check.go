package fitness

import (
	"context"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
)

const (
	// SlowService is how long a process on the same machine may take to answer. A probe of a pod waits as long.
	SlowService = time.Second

	checkEvery = time.Second
	// flushEvery is a compromise: each check of a disk wears it.
	flushEvery = 2 * time.Second
	// Until recheckFor after a trouble a check runs recheckTimes as often, so that the next fit counts in full.
	recheckTimes = 4
	recheckFor   = recentWindow
	// longestUsual keeps one stall from passing for the usual time of the work.
	longestUsual = 3 * time.Second
)

// Check is a piece of real work that a server repeats to prove that it can. The work may hang for good, so readers
// never wait for it.
type Check struct {
	Work func(context.Context) Trouble
	// Late is the trouble of work that takes longer than Within.
	Late   Trouble
	Within time.Duration

	mu        sync.Mutex
	began     time.Time // zero unless the work is under way
	done      chan struct{}
	took      time.Duration
	usual     time.Duration // a moving average of took
	last      Trouble
	troubleAt time.Time // when the last run ended that failed or was slow
}

// Start begins the work, unless it is under way. The channel is closed when that run has ended.
// Nobody waits for the goroutine, because a call to a hung disk cannot be interrupted.
func (c *Check) Start(ctx context.Context) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.began.IsZero() {
		return c.done
	}
	done := make(chan struct{})
	c.began, c.done = time.Now(), done
	go func() {
		defer close(done)
		trouble := c.Work(ctx)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.last, c.took, c.began = trouble, time.Since(c.began), time.Time{}
		c.usual = (3*c.usual + min(c.took, longestUsual)) / 4
		if trouble.Exists() || c.took > c.Within/2 { // the run may have met only the end of a fit
			c.troubleAt = time.Now()
		}
	}()
	return done
}

// Result returns the present trouble, if any, and how long the work takes now or usually, whichever is longer.
func (c *Check) Result() (Trouble, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	took := c.took
	if !c.began.IsZero() {
		took = max(took, time.Since(c.began))
	}
	if c.last.Exists() || took <= c.Within {
		return c.last, max(took, c.usual)
	}
	trouble := c.Late
	trouble.Delay = took
	return trouble, max(took, c.usual)
}

// wary reports whether a run has failed or been slow within recheckFor.
func (c *Check) wary() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.troubleAt) < recheckFor
}

// repeat runs the work while wanted returns true, until ctx ends.
func (c *Check) repeat(ctx context.Context, every time.Duration, wanted func() bool) {
	for {
		if wanted() {
			before, _ := c.Result()
			loop.Wait(ctx, c.Start(ctx))
			if after, _ := c.Result(); after.Exists() && !before.Exists() { // a stall that is over must not count for another pause
				loop.Wait(ctx, c.Start(ctx))
			}
		}
		pause := every
		if c.wary() {
			pause /= recheckTimes
		}
		if !loop.WaitUntil(ctx, nil, time.After(pause)) {
			return
		}
	}
}
