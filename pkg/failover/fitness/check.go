package fitness

import (
	"context"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
)

const (
	// checkEvery is a compromise: each check of a disk costs a flush.
	checkEvery = 3 * time.Second
	// recheckEvery applies during trouble, so that the trouble's end is known promptly.
	recheckEvery = 500 * time.Millisecond
)

// Check is a piece of real work that a server repeats to prove that it can. The work may hang for good, so readers
// never wait for it.
type Check struct {
	Work func(context.Context) Trouble
	// Late is the trouble of work that takes longer than Within.
	Late   Trouble
	Within time.Duration

	mu    sync.Mutex
	began time.Time // zero unless the work is under way
	done  chan struct{}
	took  time.Duration
	usual time.Duration // a moving average of took
	last  Trouble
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
		c.usual = (3*c.usual + min(c.took, checkEvery)) / 4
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

// repeat runs the work while wanted returns true, until ctx ends.
func (c *Check) repeat(ctx context.Context, wanted func() bool) {
	for {
		if wanted() {
			loop.Wait(ctx, c.Start(ctx))
		}
		pause := checkEvery
		trouble, _ := c.Result()
		if trouble.Exists() {
			pause = recheckEvery
		}
		if !loop.WaitUntil(ctx, nil, time.After(pause)) {
			return
		}
	}
}
