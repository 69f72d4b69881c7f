package hub

import (
	"context"
	"errors"
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/content"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
)

const (
	collectEvery = 6 * time.Hour
	// keepReleases is how many of the newest releases keep their bundles, so that going back is quick and differences are small.
	keepReleases = 20
	// collectAfter spares bundles of a release that is being made.
	collectAfter = 24 * time.Hour
)

// collect removes bundles now and then that no site is to run and no recent release has. Should one be wanted again, rendering its commit
// makes it anew.
func (p *parts) collect(ctx context.Context, ready func()) error {
	ready()
	tick := time.NewTicker(collectEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		removed, err := p.collectNow(ctx, time.Now())
		if err != nil && ctx.Err() == nil {
			p.log.Warn("bundles that nobody needs stay for now", "err", err)
		}
		if removed > 0 {
			p.log.Info("bundles that nobody needs are gone", "removed", removed)
		}
	}
}

// CollectBundles removes bundles that nobody needs as of that time, and returns how many. A running hub does it by itself.
func (h *Hub) CollectBundles(ctx context.Context, now time.Time) (removed int, err error) {
	return h.parts.collectNow(ctx, now)
}

func (p *parts) collectNow(ctx context.Context, now time.Time) (removed int, err error) {
	if err := p.sites.ForgetVectors(ctx); err != nil {
		return 0, err
	}
	used, err := p.sites.Vectors(ctx)
	if err != nil {
		return 0, err
	}
	recent, err := p.recentBundles(ctx)
	if err != nil {
		return 0, err
	}
	err = p.blobs.Walk(func(b content.Info) error {
		if used[b.Digest] > 0 || recent[b.Digest] || now.Sub(b.Stored) < collectAfter {
			return ctx.Err()
		}
		removed++
		return errors.Join(ctx.Err(), p.blobs.Delete(b.Digest))
	})
	return removed, err
}

// recentBundles are those of the newest releases.
func (p *parts) recentBundles(ctx context.Context) (map[wire.Digest]bool, error) {
	client := p.objects
	recent := map[wire.Digest]bool{}
	for _, name := range p.releases.newestNames(keepReleases) {
		o, err := client.Resource(objects.Releases).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return nil, fmt.Errorf("look at release %s: %w", name, err)
		}
		apps, _, _ := unstructured.NestedSlice(o.Object, "spec", "apps")
		for _, app := range apps {
			fields, _ := app.(map[string]any)
			variants, _, _ := unstructured.NestedSlice(fields, "variants")
			for _, v := range variants {
				if one, ok := v.(map[string]any); ok {
					recent[wire.Digest(fmt.Sprint(one["digest"]))] = true
				}
			}
		}
	}
	return recent, nil
}
