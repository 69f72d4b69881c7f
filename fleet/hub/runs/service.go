// Package runs carries out one-off runs on the hub's leader: Jobs for many sites, and Pods for one.
//
// The sites of a run are chosen once, when it is created, so nothing is ever run elsewhere. Each site in turn gets a
// stream, through whichever replica holds its channel; package runapi has the protocol. Runs and results are rows of
// the site database, and the leader keeps all but the output in memory. Without runs the leader has no timer.
package runs

import (
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/pinning"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/stream"
)

const (
	minPause     = 50 * time.Millisecond // each change at a site wakes the controller
	waitingEvery = 2 * time.Second       // for sites that come back, grants and the expiry
	collectEvery = time.Hour
	awaitLoadFor = 10 * time.Second

	// Finished runs are kept within all three limits.
	keepFor     = 7 * 24 * time.Hour
	keepRuns    = 1000
	keepResults = 100_000

	maxUnfinished = 500
)

// Config is what a Service needs.
type Config struct {
	Sites *sites.Store
	Scope func(user.Info) access.Scope
	Dial  func(ctx context.Context, site, path string, header http.Header) (*stream.Conn, error)
	Key   func() ed25519.PrivateKey
	// MayPull reports whether a user may read the hub's images, and Pin resolves them as for a release.
	MayPull func(context.Context, user.Info) bool
	Pin     func(context.Context, []pinning.Request) ([]pinning.Pin, error)
	Audit   auth.Recorder
	// Ended, if set, gets the end of a run at a site. It must not block.
	Ended func(site string, e wire.Event)
	Log   *slog.Logger
}

// Service has the runs while Run is running.
type Service struct {
	cfg  Config
	wake chan struct{}

	// writing is held, before mu, to add or remove a run or to change its record.
	writing sync.Mutex

	mu      sync.Mutex
	runs    []*run        // oldest first
	ended   chan struct{} // closed with the term; nil outside one
	changed chan struct{} // closed when a term begins or a Pod changes
	pods    podLog
}

// New returns a service that has read nothing.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, wake: make(chan struct{}, 1), changed: make(chan struct{})}
}

func refuse(status int, err error, advice string) error {
	return route.Fail(status, remedy.Wrap(err, "%s", advice))
}

func errNotLoaded() error {
	return refuse(http.StatusServiceUnavailable, errors.New("the hub has not read its runs yet"), "try again in some seconds")
}

// await returns when the runs have been read.
func (s *Service) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, awaitLoadFor)
	defer cancel()
	for {
		s.mu.Lock()
		loaded, changed := s.ended != nil, s.changed
		s.mu.Unlock()
		if loaded {
			return nil
		}
		if !loop.Wait(ctx, changed) {
			return errNotLoaded()
		}
	}
}

// notify is called with mu held.
func (s *Service) notify() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// Run works until ctx ends.
func (s *Service) Run(ctx context.Context, ready func()) error {
	if err := s.begin(ctx); err != nil {
		return err
	}
	defer s.end()
	ready()
	var exchanges sync.WaitGroup
	defer exchanges.Wait()
	for {
		finished, again := s.advance(ctx, &exchanges)
		if err := errors.Join(s.finish(ctx, finished), s.collect(ctx)); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("runs are not reconciled", "err", err)
			again = waitingEvery
		}
		var timer <-chan time.Time
		if again > 0 {
			timer = time.After(again)
		}
		if !retry.Sleep(ctx, minPause) || !loop.WaitUntil(ctx, s.wake, timer) {
			return nil
		}
	}
}

func (s *Service) begin(ctx context.Context) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	all, err := s.load(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.runs, s.ended, s.pods = all, make(chan struct{}), newPodLog(now)
	for _, r := range all {
		r.scope = s.cfg.Scope(r.owner())
		// Before the first reconcile, or the alert about a halted run could be resolved by a restart.
		r.halted = r.Finished.IsZero() && r.plan(func(name string) *api.Site { return s.site(r, name) }, now).halted
		s.publish(r, now)
	}
	s.notify()
	return nil
}

func (s *Service) end() {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.ended)
	s.runs, s.ended = nil, nil
}

// site returns nil if the run's site has been deleted, even if another has taken its name.
func (s *Service) site(r *run, name string) *api.Site {
	if site, ok := s.cfg.Sites.Remembered(name); ok && !site.CreationTimestamp.After(r.Created) {
		return site
	}
	return nil
}

// advance opens the streams that are due. It returns the runs that have ended, and when it is needed again, or 0.
func (s *Service) advance(ctx context.Context, exchanges *sync.WaitGroup) (finished []*run, again time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if len(s.runs) > 0 {
		again = collectEvery
	}
	for _, r := range s.runs {
		if !r.Finished.IsZero() {
			continue
		}
		again, r.scope = waitingEvery, s.cfg.Scope(r.owner())
		p := r.plan(func(name string) *api.Site { return s.site(r, name) }, now)
		if p.halted && !r.halted {
			s.cfg.Log.Warn("run halted", "run", r.Name, "failures", r.MaxFailures)
		}
		r.halted = p.halted
		for _, m := range p.contact {
			m.wake = make(chan struct{}, 1)
			exchanges.Go(func() { s.contact(ctx, r, m) })
		}
		for _, m := range r.members {
			loop.Wake(m.wake) // the next order may differ now
		}
		if s.publish(r, now); p.finished {
			finished = append(finished, r)
		}
	}
	return finished, again
}

func (s *Service) finish(ctx context.Context, finished []*run) error {
	for _, r := range finished {
		err := s.change(ctx, r, func(rec *record) error {
			rec.Finished, rec.Work = time.Now().UTC(), runapi.Work{Namespace: rec.Work.Namespace} // without the env values
			return nil
		})
		if err != nil {
			return err
		}
		s.mu.Lock()
		view, _ := s.view(r, access.Everything(), "", false)
		s.mu.Unlock()
		facts := []any{"run", view.Name, "phase", view.Phase}
		for _, state := range runapi.States() {
			if n := view.Counts[state]; n > 0 {
				facts = append(facts, string(state), n)
			}
		}
		s.cfg.Audit("run.end", "", facts...)
		if err := s.deleteRow(ctx, kindImages, r.id); err != nil {
			return err
		}
	}
	return nil
}

// change stores what edit makes of a run's record.
func (s *Service) change(ctx context.Context, r *run, edit func(*record) error) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if !slices.Contains(s.runs, r) {
		return errNotLoaded() // or collected, which the next attempt shows
	}
	rec := r.record
	if err := edit(&rec); err != nil {
		return err
	}
	if err := s.put(ctx, kindRun, r.id, rec); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r.record = rec
	s.publish(r, time.Now())
	loop.Wake(s.wake)
	return nil
}

// collect removes old runs, and Pods whose deletion is complete.
func (s *Service) collect(ctx context.Context) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	for _, r := range collectable(s.runs, time.Now()) {
		if err := s.deleteRows(ctx, r.id); err != nil {
			return err
		}
		s.mu.Lock()
		s.runs = slices.DeleteFunc(s.runs, func(other *run) bool { return other == r })
		s.unpublish(r)
		s.mu.Unlock()
	}
	return nil
}
