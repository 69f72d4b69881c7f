// Package pull decides when sources that live elsewhere are asked for new commits: at their interval with some chance in it, at once when a
// webhook says so, and ever more seldom while they fail.
//
// One goroutine for each source; a source is never asked twice at the same time. What a pull does is the caller's. Webhooks carry no
// orders: whatever is in them, the source itself is asked, so a replayed or invented one costs a question at most.
package pull

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

// Bounds of intervals.
const (
	DefaultInterval = 2 * time.Minute
	MinInterval     = 10 * time.Second
	maxBackoff      = time.Hour
	// kickGap is the least time between two pulls of one source, however many webhooks come.
	kickGap = 3 * time.Second
)

// Source is what is known of one source.
type Source struct {
	Interval time.Duration // DefaultInterval when zero
	// Secret signs webhooks; without one there are none.
	Secret string
	// Revision changes when anything about the source did, so that it is asked anew.
	Revision string
}

// Status is how the last pull went.
type Status struct {
	Commit  string
	Changed bool
	Err     error
	At      time.Time
	Next    time.Time
}

// Config is what a Puller needs.
type Config struct {
	// Pull asks a source and takes what is new.
	Pull func(ctx context.Context, name string) (commit string, changed bool, err error)
	// Report is called after each pull. May be nil.
	Report func(name string, s Status)
	Log    *slog.Logger
	// AtOnce is how many sources are asked at the same time; 4 when zero.
	AtOnce int
}

// Puller is a run.Component.
type Puller struct {
	cfg     Config
	changes chan change
	slots   chan struct{}

	mu      sync.Mutex
	secrets map[string]string
}

type change struct {
	name   string
	source *Source // nil: kick, or remove
	remove bool
}

// New returns a Puller without sources.
func New(cfg Config) *Puller {
	return &Puller{cfg: cfg, changes: make(chan change, 64), slots: make(chan struct{}, cmp.Or(cfg.AtOnce, 4)), secrets: map[string]string{}}
}

// Name implements run.Component.
func (p *Puller) Name() string { return "sources" }

// Set adds a source, or changes one. A source that did not change goes on as it was. Blocks while the Puller is busy starting others.
func (p *Puller) Set(ctx context.Context, name string, s Source) {
	s.Interval = max(cmp.Or(s.Interval, DefaultInterval), MinInterval)
	p.mu.Lock()
	p.secrets[name] = s.Secret
	p.mu.Unlock()
	p.send(ctx, change{name: name, source: &s})
}

// Remove forgets a source.
func (p *Puller) Remove(ctx context.Context, name string) {
	p.mu.Lock()
	delete(p.secrets, name)
	p.mu.Unlock()
	p.send(ctx, change{name: name, remove: true})
}

// Kick asks a source at once.
func (p *Puller) Kick(ctx context.Context, name string) { p.send(ctx, change{name: name}) }

func (p *Puller) send(ctx context.Context, c change) {
	select {
	case p.changes <- c:
	case <-ctx.Done():
	}
}

func (p *Puller) secret(name string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.secrets[name]
}

// running is a source that is being looked after.
type running struct {
	source Source
	kick   chan struct{}
	stop   context.CancelFunc
}

// Run implements run.Component.
func (p *Puller) Run(ctx context.Context, ready func()) error {
	var group sync.WaitGroup
	defer group.Wait()
	sources := map[string]*running{}
	ready()
	for {
		select {
		case <-ctx.Done():
			return nil // the loops end with ctx
		case c := <-p.changes:
			r := sources[c.name]
			switch {
			case c.source == nil && !c.remove:
				if r != nil {
					select {
					case r.kick <- struct{}{}:
					default: // one is waiting already
					}
				}
				continue
			case r != nil && c.source != nil && r.source == *c.source:
				continue
			case r != nil:
				r.stop()
				delete(sources, c.name)
			}
			if c.source != nil {
				loop, stop := context.WithCancel(ctx)
				r := &running{*c.source, make(chan struct{}, 1), stop}
				sources[c.name] = r
				group.Go(func() { p.loop(loop, c.name, r) })
			}
		}
	}
}

func (p *Puller) loop(ctx context.Context, name string, r *running) {
	defer r.stop()
	failures := 0
	for ctx.Err() == nil {
		select {
		case p.slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		s := Status{At: time.Now()}
		s.Commit, s.Changed, s.Err = p.cfg.Pull(ctx, name)
		<-p.slots
		if ctx.Err() != nil {
			return
		}
		if failures++; s.Err == nil {
			failures = 0
		}
		wait := delay(r.source.Interval, failures, rand.Float64())
		s.Next = time.Now().Add(wait)
		p.report(name, s, failures)
		timer := time.NewTimer(wait)
		gap := time.NewTimer(kickGap)
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-r.kick:
			failures = 0
			select {
			case <-gap.C:
			case <-ctx.Done():
			}
		}
		timer.Stop()
		gap.Stop()
	}
}

func (p *Puller) report(name string, s Status, failures int) {
	switch {
	case s.Err != nil && failures == 1:
		p.cfg.Log.Warn("source failed", "source", name, "err", WithoutCredentials(s.Err.Error()))
	case s.Changed:
		p.cfg.Log.Info("source has a new commit", "source", name, "commit", s.Commit)
	}
	if p.cfg.Report != nil {
		p.cfg.Report(name, s)
	}
}

// delay is the interval, plus or minus a fifth by chance (0 to 1), so that sources that were added together drift
// apart. After repeated failures the delay backs off, up to an hour.
func delay(interval time.Duration, failures int, chance float64) time.Duration {
	if failures > 1 {
		return retry.Delay(interval, max(maxBackoff, interval), failures-1)
	}
	return time.Duration(float64(interval) * (0.8 + 0.4*chance))
}
