package sites

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

// A parent hub keeps a read-only copy, a mirror, of each site of its regions. Get, List, Watch and Remembered show
// mirrors. Current and the seats leave them out, so nothing is rendered for a mirror or assigned to one.

// PhaseUnknown is the phase of a mirror whose region does not reach the parent.
const PhaseUnknown api.Phase = "Unknown"

// mirrorPrefix begins status.hub of a mirror. No host name has a slash.
const mirrorPrefix = "region/"

// RegionOf returns the region of a mirror, or "" for one of the hub's own sites.
func RegionOf(site *api.Site) string {
	if region, ok := strings.CutPrefix(site.Status.Hub, mirrorPrefix); ok {
		return region
	}
	return ""
}

// RefuseMirror returns an error that names the region if site is a mirror.
func RefuseMirror(site *api.Site) error {
	region := RegionOf(site)
	if region == "" {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("site %s belongs to region %s, and this hub has only a copy of its status", site.Name, region),
		"add --region %s to the `atoll fleet` command, or log in at that region's hub", region)
}

// Mirror deletes some mirrors of a region and stores others, in one transaction. It takes over the objects in put.
// The result lists those that were not stored because another site has the name.
func (s *Store) Mirror(ctx context.Context, region string, put []*api.Site, gone []string) ([]string, error) {
	var taken []string
	err := s.change(ctx, func(ctx context.Context, t *tx) error {
		for _, name := range gone {
			old, err := t.get(ctx, name)
			if err == nil && RegionOf(old) == region {
				err = t.delete(ctx, old)
			}
			if err != nil && !errors.Is(err, ErrNotFound) {
				return err
			}
		}
		for _, site := range put {
			site.Status.Hub = mirrorPrefix + region
			if err := t.mirror(ctx, site); errors.Is(err, ErrExists) {
				taken = append(taken, site.Name)
			} else if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("store the sites of region %s: %w", region, err)
	}
	return taken, nil
}

// mirror stores one mirror. Errors: ErrExists.
func (t *tx) mirror(ctx context.Context, site *api.Site) error {
	old, err := t.get(ctx, site.Name)
	switch {
	case errors.Is(err, ErrNotFound):
	case err != nil:
		return err
	case old.Status.Hub == site.Status.Hub:
		same := apiequality.Semantic.DeepEqual
		if maps.Equal(old.Labels, site.Labels) && same(&old.Spec, &site.Spec) && same(&old.Status, &site.Status) {
			return nil
		}
		site.UID = old.UID
		return t.update(ctx, old, site)
	case yields(old, site):
		if err := t.delete(ctx, old); err != nil {
			return err
		}
	default:
		return ErrExists
	}
	return t.create(ctx, site)
}

// yields reports whether a site gives up its name to a region's. An enrolled site never does, because remote kubectl
// would then reach another shop under the same name.
func yields(old, to *api.Site) bool {
	if RegionOf(old) == "" { // the parent creates the declared sites that name no region
		return old.Status.Phase == api.PhasePending && old.Spec.DeclaredIn != ""
	}
	return !Enrolled(old) && Enrolled(to)
}

// Enrolled reports whether a site has a key that its hub accepts.
func Enrolled(site *api.Site) bool {
	phase := site.Status.Phase
	return phase == api.PhaseConnected || phase == api.PhaseAway || phase == PhaseUnknown
}

// Mirrors returns the mirrors of a region as the database has them now, in no order. Callers must not change them.
func (s *Store) Mirrors(ctx context.Context, region string) ([]*api.Site, error) {
	if err := s.feed.catchUp(ctx); err != nil {
		return nil, fmt.Errorf("read the sites of region %s: %w", region, err)
	}
	all, _ := s.AllRemembered()
	return slices.DeleteFunc(all, func(site *api.Site) bool { return RegionOf(site) != region }), nil
}

// CountVerdicts is api.CountVerdicts, with the sites of cut-off regions counted as unknown.
func CountVerdicts(all []*api.Site, now time.Time) map[wire.TradeState]int {
	counts := api.CountVerdicts(all, now)
	for _, site := range all {
		if site.Status.Phase == PhaseUnknown {
			if counts == nil {
				counts = map[wire.TradeState]int{}
			}
			counts[wire.TradeUnknown]++
		}
	}
	return counts
}

// SkipReleases makes later releases get numbers above last. A parent and its regions use it to name a commit alike.
func (s *Store) SkipReleases(ctx context.Context, last int64) error {
	return s.change(ctx, func(ctx context.Context, t *tx) error {
		_, err := t.exec(ctx, `UPDATE counters SET value = ? WHERE name = 'release' AND value < ?`, last, last)
		return err
	})
}
