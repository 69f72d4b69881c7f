// Package status summarises the fleet: the site counts in the status of releases and apps, and the routes behind
// `atoll fleet status`.
package status

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/loop"
)

// Counting apps reads one row per site and app. A large fleet is counted less often, so that counting takes at most a
// twentieth of the time.
const (
	minInterval = 3 * time.Second
	maxInterval = 15 * time.Second
)

// Counter keeps the site counts in the status of releases and apps up to date, within a few seconds.
type Counter struct {
	Regions Regions // set before Run

	sites   *sites.Store
	objects *objects.Client
	log     *slog.Logger
	dirty   atomic.Bool

	// The stored counts that are not zero, by name; nil until they have been read.
	releases map[string]releaseCounts
	apps     map[string]appCounts

	noted   countedReleases // as stored
	through string          // the last release whose status is known
}

// releaseCounts and appCounts mirror api.ReleaseStatus and api.AppCounts without omitempty: a merge patch must state
// the counts that have dropped to zero.
type releaseCounts struct {
	Sites  int `json:"sites"`
	Active int `json:"active"`
	Failed int `json:"failed"`
	Away   int `json:"away"`
}

type appCounts struct {
	Total      int `json:"total"`
	Ready      int `json:"ready"`
	Failed     int `json:"failed"`
	RolledBack int `json:"rolledBack"`
	Pending    int `json:"pending"`
}

type appStatus struct {
	Sites appCounts `json:"sites"`
}

// NewCounter returns a counter.
func NewCounter(store *sites.Store, client *objects.Client, log *slog.Logger) *Counter {
	return &Counter{sites: store, objects: client, log: log}
}

// Touch asks for a recount.
func (c *Counter) Touch() { c.dirty.Store(true) }

// Run counts until ctx ends. Only the leader runs it.
func (c *Counter) Run(ctx context.Context, ready func()) error {
	ready()
	c.releases, c.apps = nil, nil
	c.Touch()
	tick := time.NewTicker(minInterval)
	defer tick.Stop()
	seen := int64(0)
	for loop.WaitUntil(ctx, nil, tick.C) {
		if now := c.sites.Seen(); now != seen {
			seen = now
			c.Touch()
		}
		if !c.dirty.Swap(false) {
			continue
		}
		began := time.Now()
		if err := c.write(ctx); err != nil && ctx.Err() == nil {
			c.Touch()
			c.log.Warn("numbers of releases and apps are behind", "err", err)
		}
		tick.Reset(min(max(minInterval, 20*time.Since(began)), maxInterval))
	}
	return nil
}

func (c *Counter) write(ctx context.Context) error {
	if c.apps == nil {
		if err := c.readStored(ctx); err != nil {
			return err
		}
	}
	progress, err := c.sites.CountReleases(ctx)
	if err != nil {
		return err
	}
	releases := map[string]releaseCounts{}
	for name, n := range progress {
		releases[name] = releaseCounts{Sites: n.Sites, Active: n.Active, Failed: n.Failed, Away: n.Away}
	}
	if err := c.noteReleases(ctx, releases); err != nil {
		return err
	}
	err = update(c.releases, releases, func(name string, n releaseCounts) error {
		return c.objects.PatchStatus(ctx, objects.Releases, name, n)
	})
	if err != nil {
		return err
	}

	counted, err := c.sites.CountApps(ctx)
	if err != nil {
		return err
	}
	apps, all := map[string]appCounts{}, byApp(counted)
	c.Regions.AddApps(all)
	for name, n := range all {
		apps[name] = countsOf(n)
	}
	return update(c.apps, apps, func(name string, n appCounts) error {
		return c.objects.PatchStatus(ctx, objects.Apps, name, appStatus{n})
	})
}

// readStored reads what an earlier process or leader wrote, because those counts may have dropped to zero since.
func (c *Counter) readStored(ctx context.Context) error {
	releases, err := c.readReleases(ctx)
	if err != nil {
		return err
	}
	apps, err := kinds.List[api.App](ctx, c.objects, metav1.ListOptions{})
	if err != nil {
		return err
	}
	c.releases, c.apps = releases, map[string]appCounts{}
	for _, app := range apps {
		if n := countsOf(app.Status.Sites); n != (appCounts{}) {
			c.apps[app.Name] = n
		}
	}
	return nil
}

func countsOf(n api.AppCounts) appCounts {
	return appCounts{Total: n.Total, Ready: n.Ready, Failed: n.Failed, RolledBack: n.RolledBack, Pending: n.Pending}
}

// update writes the counts that differ from the stored ones, and records them there. A name that counted lacks has
// no sites any more.
func update[Counts comparable](stored, counted map[string]Counts, write func(name string, n Counts) error) error {
	var zero Counts
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(stored)), maps.Keys(counted)) {
		n := counted[name]
		if n == stored[name] {
			continue
		}
		if err := write(name, n); err != nil {
			return fmt.Errorf("write the numbers of %s: %w", name, err)
		}
		if stored[name] = n; n == zero {
			delete(stored, name)
		}
	}
	return nil
}

func byApp(counted []sites.Count) map[string]api.AppCounts {
	out := map[string]api.AppCounts{}
	for _, c := range counted {
		n := out[c.App]
		n.Total += c.Sites
		switch c.State {
		case wire.StateHealthy, wire.StateHeld:
			n.Ready += c.Sites
		case wire.StateRolledBack:
			n.Failed += c.Sites
			n.RolledBack += c.Sites
		case wire.StateDegraded, wire.StateFailed:
			n.Failed += c.Sites
		default:
			n.Pending += c.Sites
		}
		out[c.App] = n
	}
	return out
}
