// Package rolloutctl carries out the active rollouts. It reads state, asks package assignment for the next step, and
// writes the result; it makes no rollout decision of its own.
//
// Everything that it needs after a crash is stored: the Rollout objects, their membership rows, and the sites' rows.
// Memory holds a copy that follows the sites' change feed.
package rolloutctl

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/images/prefetch"
	"github.com/atollhq/atoll/fleet/hub/images/siteimages"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/release/desired"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/rolloutstore"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// minPause separates two reconciles, so that changes which arrive together are decided together.
	minPause = 200 * time.Millisecond
	// maxPause limits the pause after a slow reconcile, so that a user's hold does not wait long.
	maxPause = time.Second
	// Each decision goes through all sites, and a larger fleet also causes more decisions. At a fixed pause, their cost
	// for one release would grow with the square of the fleet. decisionShare keeps them to a twentieth of the time.
	decisionShare = 20
	maxBackoff    = 10 * time.Second
	resyncEvery   = 30 * time.Second
)

// Config is what a Controller needs.
type Config struct {
	Objects *objects.Client
	Sites   *sites.Store
	Store   *rolloutstore.Store
	Catalog *catalog.Catalog
	Desired *desired.Writer
	Images  prefetch.Source // nil: the hub fetches a layer when a site asks for it
	Regions Regions         // may be nil
	// SiteImages names the images of failures.
	SiteImages *siteimages.Index
	// Unassigned is called with sites that have no assignment although a release is approved, and with sites
	// whose edits may be due now. No name means all.
	Unassigned func(sites ...string)
	Audit      auth.Recorder
	Log        *slog.Logger
}

// Controller runs on the leader.
type Controller struct {
	cfg    Config
	wakes  chan struct{}
	images *prefetch.Fetcher

	dirtyMu sync.Mutex
	dirty   map[string]bool // sites to read again
	reload  bool            // read the rollouts and all sites again
	stepAll bool            // something besides sites has changed

	// Only Run's goroutine writes these, so it reads them without the lock.
	mu                    sync.Mutex
	ledger                *assignment.Ledger
	reconciles, decisions Timing
	askedEarly            bool // Ledger was called before the first load; mu guards it for every goroutine

	// Only Run's goroutine uses these.
	sites    assignment.Sites
	written  map[string]writtenStatus  // by rollout
	failures map[string]*failureRecord // by rollout
	due      []time.Time               // parallel to assignment.Active: when each needs its next step if no site changes
	outdated bool                      // a rollout has started or restarted since the ledger was loaded
	backlog  bool                      // the last reconcile assigned nearly as many sites as one may, and more are due
}

// Timing sums up the durations of an operation.
type Timing struct {
	Count        int64
	Sum, Longest time.Duration
}

func (t *Timing) add(d time.Duration) {
	t.Count++
	t.Sum += d
	t.Longest = max(t.Longest, d)
}

// New returns a controller.
func New(cfg Config) *Controller {
	c := &Controller{cfg: cfg, wakes: make(chan struct{}, 1), dirty: map[string]bool{}, ledger: &assignment.Ledger{Loading: true}}
	c.images = prefetch.New(prefetch.Config{Source: cfg.Images, Releases: c.newestReleases, Changed: c.Wake, Log: cfg.Log})
	return c
}

// Touch asks for sites to be read again.
func (c *Controller) Touch(names ...string) {
	c.dirtyMu.Lock()
	for _, n := range names {
		c.dirty[n] = true
	}
	c.dirtyMu.Unlock()
	loop.Wake(c.wakes)
}

// Reload asks for everything to be read again.
func (c *Controller) Reload() {
	c.dirtyMu.Lock()
	c.reload = true
	c.dirtyMu.Unlock()
	c.images.Wake()
	c.Wake()
}

// Wake asks for a step of every active rollout.
func (c *Controller) Wake() {
	c.dirtyMu.Lock()
	c.stepAll = true
	c.dirtyMu.Unlock()
	loop.Wake(c.wakes)
}

// Ledger returns a snapshot of the rollouts. It is empty until they are loaded.
func (c *Controller) Ledger() *assignment.Ledger {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.askedEarly = c.askedEarly || c.ledger.Loading
	return c.ledger.Clone()
}

// Progress summarises the rollouts of the newest release, and the earlier ones that are stopped or have work left. It
// returns nothing for another release.
func (c *Controller) Progress(release string) (out []hubapi.Rollout) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if release != c.ledger.Newest() {
		return nil
	}
	for _, r := range c.ledger.Active {
		s := &r.Status
		left := assignment.Unsettled(s.Totals)
		// Sites whose apps do not change get the release only once the rollout is finished.
		if s.State.Final() {
			left += s.Unaffected.Waiting + s.Unaffected.Changing
		}
		if r.Spec.Release == release || !r.Approves() || left > 0 {
			message := c.withLackingImages(s.Message, r.Spec.Release, r.Team)
			out = append(out, hubapi.Rollout{
				Name: r.Name, State: string(s.State), Message: message, Left: left, Team: r.Team, Hold: r.Spec.Hold,
			})
			if r.Spec.Release != release && r.IsMain() {
				out[len(out)-1].Apps = prose.Some(r.Apps, 5)
			}
		}
	}
	return out
}

// Timings returns the time spent in reconciles, and the share of it spent deciding rather than reading and writing.
func (c *Controller) Timings() (reconciles, decisions Timing) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reconciles, c.decisions
}

// update changes the fields that mu guards.
func (c *Controller) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// Run reconciles until ctx ends.
func (c *Controller) Run(ctx context.Context, ready func()) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Another replica may have led since this one last did, and approved more. The old ledger must not be used.
	c.update(func() { c.ledger = &assignment.Ledger{Loading: true} })
	c.written = map[string]writtenStatus{}
	if err := c.loadCatalog(ctx); err != nil {
		return err
	}
	factory := dynamicinformer.NewDynamicSharedInformerFactory(c.cfg.Objects, 0)
	// The informer only wakes the loop. Its cache could be older than the controller's own writes, so it is never read.
	if _, err := factory.ForResource(objects.Rollouts).Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		UpdateFunc: func(before, after any) {
			switch {
			case generationOf(before) == generationOf(after):
			case mayBeSiteEdit(after), mayChangeApproval(before, after):
				c.Reload()
			default:
				c.Wake()
			}
		},
		DeleteFunc: func(any) { c.Reload() },
	}); err != nil {
		return err
	}
	if _, err := factory.ForResource(objects.Windows).Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { c.Reload() }, UpdateFunc: func(_, _ any) { c.Reload() }, DeleteFunc: func(any) { c.Reload() },
	}); err != nil {
		return err
	}
	factory.Start(ctx.Done())
	defer factory.Shutdown()
	c.Reload()
	wg.Go(func() { c.watchSites(ctx) })
	if c.cfg.Images != nil {
		wg.Go(func() { c.images.Run(ctx) })
	}
	ready()
	backoff := retry.Backoff{First: 2 * minPause, Max: maxBackoff}
	for {
		began, pause, decided := time.Now(), minPause, c.decisions.Sum
		next, err := c.reconcile(ctx)
		took := time.Since(began)
		c.update(func() { c.reconciles.add(took) })
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			c.cfg.Log.Warn("rollouts are behind", "err", err)
			pause = backoff.Next()
			next = time.Now().Add(pause)
		default:
			backoff.Reset()
		}
		rest := max(took, decisionShare*(c.decisions.Sum-decided))
		// More sites are due than the last reconcile could assign. A long pause would leave the hub idle while they
		// wait.
		if c.backlog {
			rest, c.backlog = 0, false
		}
		if !c.await(ctx, max(pause, min(rest, maxPause)), next) {
			return nil
		}
	}
}

// loadCatalog reads the releases. The publisher does so too, but starts at the same time. With an empty catalog, the
// first reconcile would find no undo's target, ignore the undo, and resume the rollout.
func (c *Controller) loadCatalog(ctx context.Context) error {
	defer c.cfg.Desired.Lock().Unlock() // a release that is being made must not be missed
	return c.cfg.Catalog.Load(ctx)
}

// await sleeps for pause, and then until it is woken or next arrives. It returns false when ctx ends.
func (c *Controller) await(ctx context.Context, pause time.Duration, next time.Time) bool {
	if !retry.Sleep(ctx, pause) {
		return false
	}
	wait := resyncEvery
	if !next.IsZero() {
		wait = min(max(time.Until(next), 0), resyncEvery)
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	return loop.WaitUntil(ctx, c.wakes, timer.C)
}

func generationOf(o any) int64 {
	if u, ok := o.(*unstructured.Unstructured); ok {
		return u.GetGeneration()
	}
	return 0
}

// mayChangeApproval reports whether a user has set or lifted a hold. That changes the baselines of newer rollouts, even
// if the held one is no longer active and so has no step.
func mayChangeApproval(before, after any) bool {
	heldByUser := func(o any) bool {
		u, ok := o.(*unstructured.Unstructured)
		if !ok {
			return false
		}
		hold, _, _ := unstructured.NestedBool(u.Object, "spec", "hold") // the schema allows only a boolean
		return hold && u.GetAnnotations()[assignment.AnnotationSteeredBy] != ""
	}
	return heldByUser(before) != heldByUser(after)
}

// watchSites marks changed sites as dirty until ctx ends.
func (c *Controller) watchSites(ctx context.Context) {
	for ctx.Err() == nil {
		changes, err := c.cfg.Sites.Watch(c.cfg.Sites.Seen())
		if err != nil {
			retry.Sleep(ctx, time.Second)
			continue
		}
		c.Reload() // changes before the watch began are unknown
		c.watchUntilClosed(ctx, changes)
		changes.Stop()
	}
}

func (c *Controller) watchUntilClosed(ctx context.Context, changes *sites.Watcher) {
	for {
		select {
		case <-ctx.Done():
			return
		case e, ok := <-changes.Events():
			if !ok {
				return
			}
			c.Touch(e.Site.Name)
		}
	}
}
