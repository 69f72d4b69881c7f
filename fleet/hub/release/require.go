package release

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/atollhq/atoll/fleet/hub/release/residency"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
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

// checkGuests reports a commit that would leave an app of a failover on a host outside the app's require, and warns
// of the other sites that the renderer cannot see: those that follow no release.
func (p *Publisher) checkGuests(ctx context.Context, fleet *repo.Fleet) (repo.Findings, error) {
	if err := p.warnOfPinned(ctx, fleet); err != nil {
		return nil, err
	}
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

// warnOfPinned names the pinned and suspended sites that have an app outside its require, since no rollout removes it.
func (p *Publisher) warnOfPinned(ctx context.Context, fleet *repo.Fleet) error {
	rules, outside := residency.Rules{}.With(fleet), map[string][]string{}
	if len(rules) == 0 {
		return nil
	}
	err := p.cfg.Sites.VisitSeats(ctx, nil, func(s *sites.Seat) {
		if s.Pin == "" && !s.Suspend {
			return
		}
		labels := s.Labels
		if declared := fleet.Site(s.Site); declared != nil {
			labels = declared.Labels
		}
		for _, a := range s.Apps {
			if !rules.Permits(a.App, labels) {
				outside[a.App] = append(outside[a.App], s.Site)
			}
		}
	})
	for _, app := range fleet.Apps {
		if names := slices.Sorted(slices.Values(outside[app.Name])); len(names) > 0 {
			fleet.Warnings = append(fleet.Warnings, repo.Finding{
				File: app.File, Line: app.RequireLine, Key: "require", Try: "end the pin or the suspension",
				Text: fmt.Sprintf("app %s requires %s, and stays at %s outside that (%s)",
					app.Name, app.Require, prose.Count(len(names), "pinned or suspended site"), prose.Some(names, 5)),
			})
		}
	}
	return err
}
