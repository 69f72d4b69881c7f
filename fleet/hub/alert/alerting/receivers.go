package alerting

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/controller"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// silenceNoticed is how long the hub takes to notice a silent connection by itself.
	silenceNoticed = 11 * time.Minute
	minPingEvery   = 30 * time.Second
	pingTimeout    = 15 * time.Second
	pingScanEvery  = 5 * time.Second
)

// receiverCache holds the Receivers. Nobody changes them.
type receiverCache struct {
	mu      sync.Mutex
	all     []*api.Receiver
	known   bool
	changed chan struct{}
}

func newReceiverCache() *receiverCache { return &receiverCache{changed: make(chan struct{})} }

// get returns the Receivers, whether they have been read yet, and a channel that is closed at the next change.
func (c *receiverCache) get() (all []*api.Receiver, known bool, changed <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.all, c.known, c.changed
}

func (c *receiverCache) set(all []*api.Receiver) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all, c.known = all, true
	close(c.changed)
	c.changed = make(chan struct{})
}

// Run follows the Receivers and Sources, and pings sites until ctx ends. Every replica runs it.
func (s *Service) Run(ctx context.Context, ready func()) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	follow, ctx := errgroup.WithContext(ctx)
	wg.Go(func() { s.ping(ctx) })
	follow.Go(func() error {
		return controller.Follow[*api.Source, *api.SourceList](ctx, s.cfg.Objects.Config(), s.cfg.Log, func() {}, func(all []*api.Source) { s.sources.Store(&all) })
	})
	follow.Go(func() error {
		return controller.Follow[*api.Receiver, *api.ReceiverList](ctx, s.cfg.Objects.Config(), s.cfg.Log, ready, s.receivers.set)
	})
	return follow.Wait()
}

// ping makes a short spec.network.mayBeAwayFor come true, at the price of traffic: a site that loses its power closes
// no connection.
func (s *Service) ping(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var pinged map[string]time.Time
	for ctx.Err() == nil {
		if receivers, _, changed := s.receivers.get(); len(receivers) == 0 {
			loop.Wait(ctx, changed)
			continue
		}
		before, now := pinged, time.Now()
		pinged = make(map[string]time.Time, len(before))
		all, _ := s.cfg.Sites.AllRemembered()
		for _, site := range all {
			allowed := site.Spec.Network.MayBeAwayFor
			if allowed == nil || allowed.Duration <= 0 || allowed.Duration >= silenceNoticed || site.Status.Phase != api.PhaseConnected {
				continue
			}
			last, known := before[site.Name]
			if !known {
				last = now // the site has just connected, or the hub has just started
			} else if now.Sub(last) >= max(minPingEvery, allowed.Duration) {
				last = now
				wg.Go(func() { s.cfg.Ping(site.Name, pingTimeout) })
			}
			pinged[site.Name] = last
		}
		retry.Sleep(ctx, pingScanEvery)
	}
}
