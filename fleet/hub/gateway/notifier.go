package gateway

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/util/workqueue"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/hostorder"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	maxPokes       = 512             // concurrent; nearly all of them wait for uplinks, not for the hub
	maxAnswering   = 128             // sites; enough to fill the database's transactions
	minPokeTimeout = 5 * time.Second // doubles with each retry, for uplinks that are slow but alive
	maxPokeTimeout = 40 * time.Second
	maxBackoff     = 5 * time.Minute
)

// notifier keeps each session on this replica consistent with the site's row, whichever replica changed the row: the
// site hears of its desired state, the row says that it is connected, and a revoked or deleted site is disconnected.
// It is level-triggered: an event, a failed write and a missed poke all lead to the same reconcile.
type notifier struct {
	hubID   string
	sites   *sites.Store
	channel *channel.Listener
	events  Events
	log     *slog.Logger
	queue   workqueue.TypedRateLimitingInterface[string]

	mu       sync.Mutex
	notified map[string]int64 // the generation that each site was last poked about
	requests map[string]int   // fully received and not yet answered, by site
	edited   sync.Map         // sites whose spec has changed since their last poke: a budget arrives only with a hello
}

func newNotifier(cfg Config, sessions *channel.Listener) *notifier {
	backoff := workqueue.NewTypedItemExponentialFailureRateLimiter[string](time.Second, maxBackoff)
	return &notifier{
		hubID: cfg.HubID, sites: cfg.Sites, channel: sessions, events: cfg.Events, log: cfg.Log,
		queue: workqueue.NewTypedRateLimitingQueue(backoff), notified: map[string]int64{}, requests: map[string]int{},
	}
}

func (n *notifier) run(ctx context.Context, ready func()) error {
	ready()
	context.AfterFunc(ctx, n.queue.ShutDown)
	var workers sync.WaitGroup
	workers.Go(func() { n.dispatch(ctx) })
	defer workers.Wait()
	for ctx.Err() == nil {
		changes := n.sites.WatchNow()
		// Events may have been missed while nothing was watching.
		n.events.InputsChanged()
		for _, s := range n.channel.Sessions() {
			n.queue.Add(s.Site)
		}
		n.watch(ctx, changes)
		changes.Stop()
	}
	return nil
}

// watch queues the sites whose rows change. It never waits for a site, or the watcher would fall behind.
func (n *notifier) watch(ctx context.Context, changes *sites.Watcher) {
	for {
		var e sites.Event
		var ok bool
		select {
		case <-ctx.Done():
			return
		case e, ok = <-changes.Events():
		}
		if !ok {
			return
		}
		n.events.Changed() // another replica may have stored the report
		name, st := e.Site.Name, e.Site.Status
		if !e.Deleted && (e.CapabilityChanged || inputsChanged(e)) {
			n.events.InputsChanged(name)
		}
		if e.Deleted {
			n.events.Deleted()
		}
		if (e.SpecChanged || hostorder.Unheard(st.HostUpdate)) && !e.Created && !e.Deleted && n.channel.Online(name) {
			n.edited.Store(name, true)
			n.queue.Add(name)
		}
		if (e.Deleted || st.Phase != api.PhaseConnected || st.DesiredGeneration != st.Generation) && n.channel.Online(name) {
			n.queue.Add(name)
		}
	}
}

// inputsChanged reports whether a site's labels or spec changed, and with them perhaps what it should run.
func inputsChanged(e sites.Event) bool {
	if e.Created || len(e.Before) != len(e.Site.Labels) {
		return true
	}
	for k, v := range e.Site.Labels {
		if e.Before[k] != v {
			return true
		}
	}
	return e.SpecChanged
}

func (n *notifier) dispatch(ctx context.Context) {
	var running errgroup.Group
	running.SetLimit(maxPokes)
	defer func() { _ = running.Wait() }() // the workers return no errors
	for {
		name, shutDown := n.queue.Get()
		if shutDown {
			return
		}
		n.throttle(ctx, name)
		running.Go(func() error {
			defer n.queue.Done(name)
			err := n.reconcile(ctx, name)
			if err == nil || ctx.Err() != nil {
				n.queue.Forget(name)
				return nil
			}
			n.log.Debug("a site is looked at again", "site", name, "err", err)
			n.queue.AddRateLimited(name)
			return nil
		})
	}
}

// track counts a site's request as pending until done is called.
func (n *notifier) track(site string) (done func()) {
	count := func(delta int) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.requests[site] += delta; n.requests[site] == 0 {
			delete(n.requests, site)
		}
	}
	count(1)
	return func() { count(-1) }
}

func (n *notifier) busy() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.requests) >= maxAnswering
}

// throttle delays a poke while the hub is busy answering sites that it poked earlier. A poke costs a tenth of the
// requests that follow it; without this, thousands of requests would queue in memory, time out and be repeated. The
// delay is short, so that sites which flood the hub cannot stall a release.
func (n *notifier) throttle(ctx context.Context, name string) {
	row, exists := n.sites.Remembered(name)
	if !exists || row.Status.DesiredGeneration == row.Status.Generation || n.wasNotified(name, row.Status.DesiredGeneration) {
		return
	}
	for range 10 {
		if !n.busy() {
			return
		}
		if !retry.Sleep(ctx, 5*time.Millisecond) {
			return
		}
	}
}

// reconcile compares a site's row with its session on this replica and corrects any difference.
func (n *notifier) reconcile(ctx context.Context, name string) error {
	_, edited := n.edited.LoadAndDelete(name)
	row, exists := n.sites.Remembered(name)
	if !n.channel.Online(name) {
		if exists && row.Status.Hub == n.hubID { // the disconnect was not recorded
			return n.sites.Disconnected(ctx, name, n.hubID)
		}
		return nil
	}
	if !exists || row.Status.Phase == api.PhaseRevoked { // the cache lags, and the site may have just enrolled again
		var err error
		row, err = n.sites.Get(ctx, name)
		switch {
		case errors.Is(err, sites.ErrNotFound):
			n.channel.Close(name, "the site was deleted")
			return nil
		case err != nil:
			return err
		case row.Status.Phase == api.PhaseRevoked:
			n.channel.Close(name, "the key of this site was revoked")
			return nil
		}
	}
	// If the row does not show this session, a poke makes the site say hello, which corrects the row.
	st := row.Status
	recorded := st.Phase == api.PhaseConnected && st.Hub == n.hubID
	hasNews := edited || hostorder.Unheard(st.HostUpdate)
	knowsGeneration := st.DesiredGeneration == st.Generation || n.wasNotified(name, st.DesiredGeneration)
	if recorded && !hasNews && knowsGeneration {
		return nil
	}
	err := n.poke(ctx, name, st.DesiredGeneration)
	if err == nil {
		n.setNotified(name, st.DesiredGeneration)
	} else if edited {
		n.edited.Store(name, true)
	}
	return err
}

func (n *notifier) poke(ctx context.Context, site string, generation int64) error {
	ctx, cancel := context.WithTimeout(ctx, retry.Exact(minPokeTimeout, maxPokeTimeout, n.queue.NumRequeues(site)))
	defer cancel()
	return n.channel.Poke(ctx, site, generation)
}

// sessionChanged is called when a site connects or disconnects; err is the result of recording that.
func (n *notifier) sessionChanged(site string, online bool, err error) {
	if !online {
		n.setNotified(site, 0)
	}
	if err != nil {
		n.queue.AddRateLimited(site)
	}
}

func (n *notifier) wasNotified(site string, generation int64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.notified[site] == generation
}

// setNotified records a successful poke. Generation 0 forgets the site.
func (n *notifier) setNotified(site string, generation int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if generation == 0 {
		delete(n.notified, site)
		return
	}
	n.notified[site] = generation
}
