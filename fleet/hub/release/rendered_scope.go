package release

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
)

// ownersOf maps each app to its team, or to "" for the platform.
func ownersOf(fleet *repo.Fleet) map[string]string {
	owners := map[string]string{}
	for _, app := range fleet.Apps {
		owners[app.Name] = app.TeamName()
	}
	return owners
}

// narrow returns the part of a rendering that keep accepts. The original is shared, and stays as it is.
func narrow(r *render.Result, keep func(site, app string) bool) *render.Result {
	type bundle struct {
		app    string
		digest wire.Digest
	}
	out := &render.Result{Bundles: r.Bundles, Sites: map[string][]render.AppAt{}, Missing: maps.Clone(r.Missing)}
	apps, bundles := map[string]bool{}, map[bundle]bool{}
	for site, all := range r.Sites {
		for _, at := range all {
			if keep(site, at.App) {
				out.Sites[site] = append(out.Sites[site], at)
				apps[at.App], bundles[bundle{at.App, at.Digest}] = true, true
			}
		}
	}
	out.Variants = slices.DeleteFunc(slices.Clone(r.Variants), func(v render.Variant) bool { return !bundles[bundle{v.App, v.Digest}] })
	maps.DeleteFunc(out.Missing, func(app, _ string) bool { return !apps[app] })
	return out
}

// forTeams reduces a release's rendering to what a member of teams may see. Ownership is that of the release, so a team
// that has taken over an app's name does not get the former owner's manifests.
func (p *Publisher) forTeams(ctx context.Context, scope access.Scope, release, site string, r *render.Result) (*render.Result, error) {
	fleet, err := p.cfg.Catalog.SharedFleet(ctx, release)
	if err != nil {
		return nil, err
	}
	if s, ok := p.cfg.Sites.Remembered(site); ok && scope.TeamView(s.Labels) {
		for _, now := range scope.TeamsAt(s.Labels) {
			revoked := func(variable string) bool { return !slices.Contains(now.Spec.Variables, variable) }
			if then := fleet.Team(now.Name); then != nil && slices.ContainsFunc(then.Spec.Variables, revoked) {
				return nil, remedy.Wrap(fmt.Errorf("%w: %s has variables that team %s may no longer read", auth.ErrForbidden, release, now.Name),
					"name a newer release, or compare without --site")
			}
		}
	}
	owners := ownersOf(fleet)
	return narrow(r, func(site, app string) bool {
		s, ok := p.cfg.Sites.Remembered(site)
		return ok && (scope.Allows(access.View, s.Labels) ||
			slices.ContainsFunc(scope.TeamsAt(s.Labels), func(t *api.Team) bool { return t.Name == owners[app] }))
	}), nil
}
