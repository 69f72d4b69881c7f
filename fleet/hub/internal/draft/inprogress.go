package draft

import (
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
)

// inProgress is the newest release's unfinished rollouts, and what the new release does to their apps.
//
// Unchanged content must continue where it was. If it started over, the first waves would already have it and pass at
// once, and all other sites would get it without the bake time or approval that it was waiting for.
type inProgress struct {
	rollouts []*history.Rollout
	fleet    *repo.Fleet // at the release of those rollouts

	// All of the following are by app.
	sameContent map[string]*history.Rollout // the new release has the same bundles and group values
	tried       map[string][]string         // the bundles that the rollouts bring
	// Single sites change their labels and variables all the time, but a commit changes those of all. So an app of
	// sameContent is unchanged unless sites have it (assigned) and none of them keeps it as it is (kept).
	assigned, kept map[string]bool
	keptAnywhere   map[string]bool // some site, in a rollout or not, keeps the app as it is
}

// findInProgress fills in b.open. It includes halted rollouts, because their apps that did not fail continue.
func (b *builder) findInProgress() error {
	b.open = inProgress{
		sameContent: map[string]*history.Rollout{}, tried: map[string][]string{},
		assigned: map[string]bool{}, kept: map[string]bool{}, keptAnywhere: map[string]bool{},
	}
	open := &b.open
	for _, r := range b.Past {
		if r.Number != b.Past[0].Number {
			break
		}
		if r.Status.State == rollout.Done || r.Policy.Undo || r.Policy.Immediate {
			continue
		}
		if err := b.State.LoadMembers(r); err != nil {
			return err
		}
		open.rollouts = append(open.rollouts, r)
		brought, err := b.State.Bundles(r.Spec.Release)
		if err != nil {
			return err
		}
		if open.fleet == nil {
			if open.fleet, err = b.State.Fleet(r.Spec.Release); err != nil {
				b.warnings = append(b.warnings, fmt.Errorf("values of %s are not known: %w", r.Spec.Release, err))
				open.fleet = b.Fleet // compare by bundles alone
			}
		}
		for app := range r.Changed {
			open.tried[app] = brought[app]
			stillRemoved := len(b.bundles[app]) == 0 && len(brought[app]) == 0
			if stillRemoved || brought.Has(app, b.bundles[app]) && open.fleet.GroupValues(app) == b.Fleet.GroupValues(app) {
				open.sameContent[app] = r
			}
		}
	}
	return nil
}

// observe records one site, given the apps that the new release changes there. It reports whether the site is trying
// content that has not gone to all sites, and which apps.
func (p *inProgress) observe(s *sites.Seat, changed []string) (tries bool, trying []string) {
	for _, a := range s.Apps {
		if s.Unfit[a.App] == "" && !slices.Contains(changed, a.App) {
			p.keptAnywhere[a.App] = true
		}
	}
	for _, r := range p.rollouts {
		if _, member := r.Wave[s.Site]; !member || len(r.Changed) == 0 || !r.AsKnownTo(s).AssignedIn(history.AssignmentOf(s)) {
			continue
		}
		tries = tries || !r.KeptBack(s) // a site that has only staged the content is not exposed to it
		for _, a := range s.Apps {
			if r.Changed[a.App] && s.Unfit[a.App] == "" {
				trying = append(trying, a.App)
			}
			if p.sameContent[a.App] == r {
				p.assigned[a.App] = true
				p.kept[a.App] = p.kept[a.App] || !slices.Contains(changed, a.App)
			}
		}
	}
	return tries, trying
}

// untried lists the apps in progress for which a site is to get a variant or group values that no site is trying.
func (p *inProgress) untried(s *sites.Seat, rendered []render.AppAt, next *repo.Fleet) (apps []string) {
	values := func(fleet *repo.Fleet, name string) map[string]repo.Given {
		i := slices.IndexFunc(fleet.Apps, func(a *repo.App) bool { return a.Name == name })
		if i < 0 {
			return nil
		}
		return fleet.ValuesFor(fleet.Apps[i], s.Labels, nil)
	}
	for _, a := range rendered {
		if digests, tried := p.tried[a.App]; tried && (!slices.Contains(digests, string(a.Digest)) ||
			!maps.EqualFunc(values(p.fleet, a.App), values(next, a.App), func(a, b repo.Given) bool { return a.Value == b.Value })) {
			apps = append(apps, a.App)
		}
	}
	return apps
}

// unchanged returns the unfinished rollout that brings an app as the new release has it, or nil.
func (p *inProgress) unchanged(app string) *history.Rollout {
	if p.assigned[app] && !p.kept[app] {
		return nil
	}
	return p.sameContent[app]
}

// restarts returns the one unfinished rollout that brings everything that a fresh draft does, or nil. The draft then
// differs from it only in its waves.
func (p *inProgress) restarts(d *Draft) (from *history.Rollout) {
	if d.Inherits != Fresh {
		return nil
	}
	for app := range d.changed {
		r := p.unchanged(app)
		if r == nil || from != nil && from != r {
			return nil
		}
		from = r
	}
	return from
}
