package desired

import (
	"context"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
)

// A site that waits for 30 rollouts has its apps from 30 releases. Moving one app must not render them all.

// toRender lists the releases from which an assignment takes an app anew, and those whose rendering is at hand.
func (tx *Tx) toRender(site string, a assignment.Assignment) (releases []string) {
	add := func(release, before string) {
		_, cached := tx.cache[release][site]
		if (a.From == nil || release != before || cached) && !slices.Contains(releases, release) {
			releases = append(releases, release)
		}
	}
	var from assignment.Assignment
	if a.From != nil {
		from = *a.From
	}
	add(a.Release, from.Release)
	for app, release := range a.Overrides {
		add(release, from.ReleaseOf(app))
	}
	for app, before := range from.Overrides {
		if _, stays := a.Overrides[app]; !stays {
			add(a.Release, before)
		}
	}
	return releases
}

// keptApps returns the stored entries of the apps whose releases are not rendered. Errors: sites.ErrNotFound.
func (tx *Tx) keptApps(ctx context.Context, site string, a assignment.Assignment, rendered []string) ([]wire.App, error) {
	kept := func(release string) bool { return release != "" && !slices.Contains(rendered, release) }
	if !slices.ContainsFunc(a.Releases(), kept) {
		return nil, nil
	}
	stored, err := tx.sites.Desired(ctx, site)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(stored.Apps, func(app wire.App) bool { return !kept(a.ReleaseOf(app.Name)) }), nil
}
