// Package parent makes a hub the parent of regional hubs: it orders their releases, mirrors their sites, and relays
// requests to them. DESIGN.md describes the protocol and what must hold.
//
// Regions connect to the leader. A hub without regions runs one idle goroutine.
package parent

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/images/pins"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const planEvery = 500 * time.Millisecond

var errStarting = remedy.Wrap(errors.New("the hub has not read its regions yet"), "try again in some seconds")

// Config is what a Parent needs.
type Config struct {
	HubID, URL string
	Hosts      []string // of the hub's registry
	Roots      []byte   // the hub's CAs, in PEM
	HubKeys    string   // names Roots once the hub has been rekeyed
	// OwnParent is set if this hub is a region, and so can have none.
	OwnParent string

	Sites   *sites.Store
	Catalog *catalog.Catalog
	// Rollouts returns the cached rollouts; ok is false until they have been read.
	Rollouts func() (all []*api.Rollout, ok bool)
	Hold     func(ctx context.Context, rollout, reason string) error
	Images   func(ctx context.Context, release string) ([]pins.Image, error)
	// Serve answers a region's requests for commits and images.
	Serve func(region string) http.Handler
	// Changed is called when the regions' progress or counts have changed. It must not block.
	Changed func()

	Gate       *auth.Gate
	StillValid func(context.Context, *http.Request) bool
	Routes     func() *route.Table // all of the hub's; called only during requests
	ToLeader   func(http.Handler) http.Handler
	Audit      auth.Recorder
	Log        *slog.Logger
}

// Parent is safe for concurrent use.
type Parent struct {
	cfg   Config
	wakes chan struct{}

	// writing orders the changes of records, each from the read to the commit.
	writing sync.Mutex

	mu       sync.Mutex
	regions  map[string]*region // nil unless Run has loaded them
	link     *link              // nil while there has been no region in this term
	verdicts map[string]verdict // by active rollout
	ownDone  map[string]bool    // rollouts that the hub's own sites have finished

	pinned pinnedImages // only Run's goroutine uses it
}

// region is what the parent knows of one. Parent.mu guards the fields; their maps and slices are replaced, never changed.
type region struct {
	record
	lastReport
	name      string // as in record, for readers without the lock
	live      bool   // has reported in this term, and has not been silent since
	unknown   bool   // its sites are marked so
	sites     int
	conflicts []string  // why rows are not mirrored
	failure   string    // of the last sync
	copySeen  time.Time // when a second process of the region's hub was last refused
	order     *regionapi.Order

	wakes   chan struct{}
	started bool
	gone    chan struct{} // closed when the region has been removed
}

func newRegion(rec record) *region {
	return &region{record: rec, name: rec.Name, wakes: make(chan struct{}, 1), gone: make(chan struct{})}
}

// link holds the regions' connections.
type link struct {
	channel *channel.Listener
	reach   *reach.Hub
}

// New starts nothing.
func New(cfg Config) *Parent { return &Parent{cfg: cfg, wakes: make(chan struct{}, 1)} }

// Run follows the regions until ctx ends. Only the leader runs it.
func (p *Parent) Run(ctx context.Context, ready func()) error {
	loaded, err := p.load(ctx)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	p.update(func() { p.regions, p.verdicts, p.ownDone = loaded, nil, map[string]bool{} })
	defer func() {
		l := p.currentLink()
		p.update(func() { p.regions, p.link = nil, nil })
		if l != nil {
			l.reach.Drain()
			l.channel.Stop()
		}
		wg.Wait()
	}()
	ready()
	for logged := ""; ; {
		var timer <-chan time.Time
		if p.start(ctx, &wg) > 0 {
			timer = time.After(planEvery)
			if err := p.reconcile(ctx); err != nil && err.Error() != logged && ctx.Err() == nil {
				logged = err.Error()
				p.cfg.Log.Warn("the regions' orders are behind", "err", err)
			}
		}
		if !loop.WaitUntil(ctx, p.wakes, timer) {
			return nil
		}
	}
}

// start gives each new region its goroutine, and returns the number of regions.
func (p *Parent) start(ctx context.Context, wg *sync.WaitGroup) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.regions {
		if p.link == nil {
			l := p.newLink()
			p.link = l
			wg.Go(func() { _ = l.reach.Run(ctx, func() {}) }) // it returns only nil
		}
		if l := p.link; !r.started {
			r.started = true
			wg.Go(func() { (&follower{Parent: p, region: r, channel: l.channel}).run(ctx) })
		}
	}
	return len(p.regions)
}

func (p *Parent) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
}

func (p *Parent) currentLink() *link {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.link
}

// find returns a region, or nil. One that is being removed does not count.
func (p *Parent) find(name string) *region {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.regions[name]; r != nil && !r.Removed {
		return r
	}
	return nil
}

// snapshot returns copies of the regions, in the order of rollouts. ok is false unless Run has loaded them.
func (p *Parent) snapshot() (all []region, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.regions {
		if !r.Removed {
			all = append(all, *r)
		}
	}
	slices.SortFunc(all, func(a, b region) int { return a.compare(b.record) })
	return all, p.regions != nil
}

// Mirrored counts the regions' sites. It is 0 on a replica that does not lead.
func (p *Parent) Mirrored() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.regions {
		n += r.sites
	}
	return n
}
