package release

import (
	"context"
	"errors"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/loop"
)

const (
	collectEvery = 6 * time.Hour
	// collectFirst is short, or a hub whose leader changes more often than collectEvery would never collect.
	collectFirst = 2 * time.Minute
	// keepReleases is how many of the newest releases keep their bundles, so that undos are fast and patches small.
	keepReleases = 20
	// minBundleAge spares the bundles of a release that is being made.
	minBundleAge = 24 * time.Hour
)

// RunGC calls CollectReleases, CollectBundles and CollectFetched periodically until ctx ends. Only the leader runs it.
func (p *Publisher) RunGC(ctx context.Context, ready func()) error {
	ready()
	tick := time.NewTicker(collectFirst)
	defer tick.Stop()
	for loop.WaitUntil(ctx, nil, tick.C) {
		tick.Reset(collectEvery)
		if p.retention > 0 {
			removed, err := p.CollectReleases(ctx, p.retention)
			if err != nil && ctx.Err() == nil {
				p.cfg.Log.Warn("old releases stay for now", "err", err)
			}
			if removed > 0 {
				p.cfg.Log.Info("old releases deleted", "removed", removed, "keep", p.retention)
			}
		}
		removed, err := p.CollectBundles(ctx, time.Now())
		if err != nil && ctx.Err() == nil {
			p.cfg.Log.Warn("bundles that nobody needs stay for now", "err", err)
		}
		if removed > 0 {
			p.cfg.Log.Info("bundles that nobody needs are gone", "removed", removed)
		}
		removed, err = p.CollectFetched(ctx, time.Now(), assignment.KeepReleases)
		if err != nil && ctx.Err() == nil {
			p.cfg.Log.Warn("unused charts and archives stay for now", "err", err)
		}
		if removed > 0 {
			p.cfg.Log.Info("unused charts and archives removed", "removed", removed)
		}
	}
	return nil
}

// CollectBundles deletes the bundles that no site is assigned or runs and no recent release has, and returns their
// number. Rendering the commit recreates a bundle that is needed again.
func (p *Publisher) CollectBundles(ctx context.Context, now time.Time) (removed int, err error) {
	if err := p.cfg.Sites.ForgetVectors(ctx); err != nil {
		return 0, err
	}
	used, err := p.cfg.Sites.Vectors(ctx)
	if err != nil {
		return 0, err
	}
	recent, err := p.recentBundles(ctx)
	if err != nil {
		return 0, err
	}
	fallbacks, err := p.cfg.Sites.FallbackBundles(ctx)
	if err != nil {
		return 0, err
	}
	err = p.cfg.Blobs.Walk(func(b content.Info) error {
		if used[b.Digest] > 0 || recent[b.Digest] || fallbacks[b.Digest] || now.Sub(b.Stored) < minBundleAge {
			return ctx.Err()
		}
		removed++
		return errors.Join(ctx.Err(), p.cfg.Blobs.Delete(b.Digest))
	})
	return removed, err
}

func (p *Publisher) recentBundles(ctx context.Context) (map[wire.Digest]bool, error) {
	recent := map[wire.Digest]bool{}
	read := p.cfg.Catalog.BundlesReader(ctx)
	for _, r := range p.cfg.Controller.Ledger().Active { // however old, these can be resumed or undone
		for _, app := range r.Apps {
			for _, release := range []string{r.Spec.Release, r.Change.Apps[app].UndoTo} {
				bundles, err := read(release)
				if err != nil {
					return nil, err
				}
				for _, digest := range bundles[app] {
					recent[wire.Digest(digest)] = true
				}
			}
		}
	}
	for _, entry := range p.cfg.Catalog.Recent(keepReleases) {
		rel, err := p.cfg.Objects.Release(ctx, entry.Name)
		if err != nil {
			return nil, err
		}
		for _, digests := range assignment.BundlesOf(rel) {
			for _, digest := range digests {
				recent[wire.Digest(digest)] = true
			}
		}
	}
	return recent, nil
}
