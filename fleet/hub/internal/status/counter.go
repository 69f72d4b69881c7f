// Package status summarises the fleet: the site counts in the status of releases and apps, and the routes behind
// `atoll fleet status`.
package status

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/sites"
)

// Counting apps reads one row per site and app. A large fleet is counted less often, so that counting takes at most a
// twentieth of the time.
const (
	minInterval = 3 * time.Second
	maxInterval = 15 * time.Second
)

// Counter keeps the site counts in the status of releases and apps up to date, within a few seconds.
type Counter struct {
	sites   *sites.Store
	objects *objects.Client
	log     *slog.Logger
	dirty   atomic.Bool

	// What was last written, by name.
	releases map[string]releaseCounts
	apps     map[string]appCounts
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

// NewCounter returns a counter.
func NewCounter(store *sites.Store, client *objects.Client, log *slog.Logger) *Counter {
	return &Counter{sites: store, objects: client, log: log}
}

// Touch asks for a recount.
func (c *Counter) Touch() { c.dirty.Store(true) }

// Run counts until ctx ends. Only the leader runs it.
func (c *Counter) Run(ctx context.Context, ready func()) error {
	ready()
	c.releases, c.apps = map[string]releaseCounts{}, map[string]appCounts{}
	c.Touch()
	tick := time.NewTicker(minInterval)
	defer tick.Stop()
	seen := int64(0)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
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
}

func (c *Counter) write(ctx context.Context) error {
	progress, err := c.sites.CountReleases(ctx)
	if err != nil {
		return err
	}
	releases := map[string]releaseCounts{}
	for name := range c.releases { // stays zero if no site is assigned the release any more
		releases[name] = releaseCounts{}
	}
	for name, n := range progress {
		releases[name] = releaseCounts{Sites: n.Sites, Active: n.Active, Failed: n.Failed, Away: n.Away}
	}
	for name, n := range releases {
		if last, written := c.releases[name]; written && last == n {
			continue
		}
		if err := c.objects.PatchStatus(ctx, objects.Releases, name, n); err != nil {
			return fmt.Errorf("write the numbers of releases/%s: %w", name, err)
		}
		c.releases[name] = n
	}
	counted, err := c.sites.CountApps(ctx)
	if err != nil {
		return err
	}
	apps := map[string]appCounts{}
	for name, n := range byApp(counted) {
		apps[name] = appCounts{Total: n.Total, Ready: n.Ready, Failed: n.Failed, RolledBack: n.RolledBack, Pending: n.Pending}
		if last, written := c.apps[name]; written && last == apps[name] {
			continue
		}
		status := struct {
			Sites appCounts `json:"sites"`
		}{apps[name]}
		if err := c.objects.PatchStatus(ctx, objects.Apps, name, status); err != nil {
			return fmt.Errorf("write the numbers of apps/%s: %w", name, err)
		}
	}
	c.apps = apps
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
