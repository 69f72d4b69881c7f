package hub

import (
	"context"
	"path"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/repo"
)

// dropUnreleased removes from a released commit the apps that its release does not have. An older hub overlooked files
// such as app.yml; their apps must arrive with the next push and its waves, not with the upgrade of the hub.
func (r *releases) dropUnreleased(ctx context.Context, release string, fleet *repo.Fleet) error {
	otherSpelling := func(a *repo.App) bool { return path.Base(a.File) != repo.AppFile }
	if !slices.ContainsFunc(fleet.Apps, otherSpelling) {
		return nil
	}
	client := r.p.objects
	rel, err := client.Release(ctx, release)
	if err != nil {
		return err
	}
	fleet.Apps = slices.DeleteFunc(fleet.Apps, func(a *repo.App) bool {
		return otherSpelling(a) && !slices.ContainsFunc(rel.Spec.Apps, func(had api.ReleaseApp) bool { return had.Name == a.Name })
	})
	return nil
}
