package release

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/atollhq/atoll/fleet/hub/internal/residency"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/repo"
)

// newlyOutside returns a render.Renderer.NewlyOutside that compares with a release. The release is read only if a
// target leads outside, and one that cannot be read excuses nothing.
func (p *Publisher) newlyOutside(ctx context.Context, release string) func(app, site string, labels map[string]string) bool {
	read := sync.OnceValues(func() ([]*repo.App, cohort.Set) {
		if release == "" {
			return nil, nil
		}
		fleet, fleetErr := p.cfg.Catalog.Fleet(ctx, release)
		cohorts, err := p.cfg.Catalog.Cohorts(ctx, release)
		if err = errors.Join(err, fleetErr); err != nil {
			p.cfg.Log.Warn("an earlier release cannot be compared", "err", err)
			return nil, nil
		}
		return fleet.Apps, cohorts
	})
	return func(app, site string, labels map[string]string) bool {
		apps, cohorts := read()
		return !slices.ContainsFunc(apps, func(a *repo.App) bool { return a.Name == app && a.AimsOutside(labels, cohorts.Of(site, labels)) })
	}
}

// checkGuests reports a commit that would leave an app of a failover on a host outside the app's require.
func (p *Publisher) checkGuests(ctx context.Context, fleet *repo.Fleet) (repo.Findings, error) {
	err := residency.CheckGuests(ctx, p.cfg.Sites, fleet)
	breach, ok := errors.AsType[*residency.Breach](err)
	if !ok {
		return nil, err
	}
	f := repo.Finding{File: ".", Key: "require", Text: breach.Error(), Try: "first end the failover: atoll fleet site failback " + breach.Owner}
	if i := slices.IndexFunc(fleet.Apps, func(a *repo.App) bool { return a.Name == breach.App }); i >= 0 {
		f.File, f.Line = fleet.Apps[i].File, fleet.Apps[i].RequireLine
	}
	return repo.Findings{f}, nil
}
