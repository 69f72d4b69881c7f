// Package sitehistory adds the hub's own events to the sites' timelines, and serves timelines and availability.
//
// Package sites stores the events that follow from a site's reports, in the same transaction. This package adds alerts
// and what users order, a moment after they happen, so a crash of the hub can lose the last of those.
package sitehistory

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"k8s.io/utils/lru"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/access/trail"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

// maxQueued holds an alert for every site of a large hub, several times over.
const maxQueued = 200_000

// Config is what a Service needs.
type Config struct {
	Sites *sites.Store
	Gate  *auth.Gate
	// AskRegion reads a path of a region's hub.
	AskRegion func(ctx context.Context, region, path string, into any) error
	Objects   *objects.Client
	Rollouts  func() []*api.Rollout // cached; callers must not change them
	Trail     *trail.Trail
	Log       *slog.Logger
}

// Service is the timelines' part of one replica.
type Service struct {
	cfg     Config
	wake    chan struct{}
	users   *lru.Cache // see userOf
	origins *lru.Cache // see originOf

	mu    sync.Mutex
	queue []sites.SiteEvent
}

// New returns a service that queues events until it runs.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, wake: make(chan struct{}, 1), users: lru.New(5000), origins: lru.New(5000)}
}

// Add queues an event. It never waits for the database, because callers may be inside a transaction.
func (s *Service) Add(site string, e wire.Event) {
	e.Subject, e.Text, e.By = wire.OneLine(e.Subject), wire.OneLine(e.Text), wire.OneLine(e.By)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) < maxQueued {
		s.queue = append(s.queue, sites.SiteEvent{Site: site, Event: e})
	}
	loop.Wake(s.wake)
}

// Alert records that an alert has begun or ended for a site.
func (s *Service) Alert(site, kind, text string, firing bool, at time.Time) {
	if firing {
		text = fmt.Sprintf("alert %s: %s", kind, text)
	} else {
		text = fmt.Sprintf("alert %s has ended", kind)
	}
	s.Add(site, wire.Event{Time: at, Kind: timeline.Alert, Subject: kind, Text: text})
}

// Run stores queued events until ctx ends.
func (s *Service) Run(ctx context.Context, ready func()) error {
	ready()
	for loop.Wait(ctx, s.wake) {
		if err := s.flush(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("events of the sites' timelines wait for the database", "err", err)
			retry.Sleep(ctx, 10*time.Second)
			loop.Wake(s.wake)
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second) // the hub is stopping
	defer cancel()
	if err := s.flush(last); err != nil {
		s.cfg.Log.Warn("the last events of the sites' timelines are lost", "err", err)
	}
	return nil
}

func (s *Service) flush(ctx context.Context) error {
	s.mu.Lock()
	next := s.queue
	s.mu.Unlock()
	if err := s.cfg.Sites.AddEvents(ctx, next); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queue = s.queue[len(next):]; len(s.queue) == 0 {
		s.queue = nil
	}
	return nil
}

// Trim deletes old events twice a day until ctx ends. One replica runs it.
func (s *Service) Trim(ctx context.Context, ready func()) error {
	ready()
	for pause := time.Hour; retry.Sleep(ctx, pause); pause = 12 * time.Hour {
		if err := s.cfg.Sites.TrimEvents(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("old events stay in the sites' timelines until the next attempt", "err", err)
		}
	}
	return nil
}
