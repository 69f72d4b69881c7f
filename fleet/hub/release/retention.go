package release

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

const (
	// MinRetention keeps retention well away from the releases that still have rollouts.
	MinRetention = 2 * assignment.KeepReleases
	// deleteAtOnce limits how long a push or a rollout waits for retention.
	deleteAtOnce = 100
)

// SetRetention makes RunGC delete the unused releases before the newest keep. 0, the default, deletes none. Call it
// before RunGC.
func (p *Publisher) SetRetention(keep int) { p.retention = keep }

// CollectReleases deletes the releases that are neither among the newest keep nor needed, and returns their number.
func (p *Publisher) CollectReleases(ctx context.Context, keep int) (removed int, err error) {
	for {
		n, err := p.collectSomeReleases(ctx, keep)
		if removed += n; err != nil || n < deleteAtOnce {
			return removed, err
		}
	}
}

func (p *Publisher) collectSomeReleases(ctx context.Context, keep int) (int, error) {
	defer p.cfg.Desired.Lock().Unlock() // no site is assigned a release between the decision and the deletion
	all := p.cfg.Catalog.Recent(math.MaxInt)
	if len(all) <= keep {
		return 0, nil
	}
	needed, err := p.releasesNeeded(ctx)
	if err != nil {
		return 0, err
	}
	var unused []string
	for _, entry := range slices.Backward(all[keep:]) {
		if !needed[entry.Name] && len(unused) < deleteAtOnce {
			unused = append(unused, entry.Name)
		}
	}
	n, err := p.cfg.Catalog.Delete(ctx, unused)
	if n > 0 {
		p.cfg.Audit("release.retention", "", "deleted", n, "oldest", unused[0], "newest", unused[n-1])
	}
	return n, err
}

// releasesNeeded adds to releasesInUse what a site or a rollout can fall back to, and the releases that introduced the
// versions in use, which say who has put a version on a site.
func (p *Publisher) releasesNeeded(ctx context.Context) (map[string]bool, error) {
	needed, err := p.releasesInUse(ctx)
	if err != nil {
		return nil, err
	}
	needed[p.newest] = true
	all, _ := p.cfg.Sites.AllRemembered()
	for _, site := range all { // this includes the sites of regions
		needed[site.Spec.Pin], needed[site.Status.Desired], needed[site.Status.Current] = true, true, true
	}
	index := p.cfg.Catalog.Index()
	fallbacks, err := p.cfg.Sites.FallbackBundles(ctx)
	if err != nil {
		return nil, err
	}
	for bundle := range fallbacks {
		name, err := index.NewestWith(ctx, string(bundle))
		if err != nil {
			return nil, err
		}
		needed[name] = true
	}
	for _, name := range slices.Collect(maps.Keys(needed)) {
		origins, err := index.Origins(ctx, name)
		if err != nil {
			return nil, err
		}
		maps.Copy(needed, origins)
	}
	rollouts, err := p.cfg.Rollouts.List(ctx) // the controller may not have seen the latest undo yet
	if err != nil {
		return nil, err
	}
	for _, r := range rollouts {
		needed[r.Spec.Release], needed[r.Spec.Undo] = true, true
	}
	maps.Copy(needed, assignment.New(rollouts, "").Needed())
	needed[p.cfg.Controller.Ledger().PreRollout] = true
	return needed, p.cfg.Sites.VisitSeats(ctx, nil, func(s *sites.Seat) {
		for _, jumps := range s.Terms.Jumps {
			for _, jump := range jumps {
				needed[jump.From], needed[jump.Staged] = true, true
			}
		}
	})
}
