package cli

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// withoutTeamApps removes from a release's views the teams' apps that a push of the platform's directory would leave
// alone. Those are all, unless the directory takes an app over, or takes the compared sites from the app's team.
func (d *differ) withoutTeamApps(ctx context.Context, dir string, released, local []render.View) ([]render.View, error) {
	fleet, findings := repo.Load(os.DirFS(dir))
	if fleet == nil || len(fleet.Teams) == 0 {
		return released, findings.Err()
	}
	release, err := d.hub.Release(ctx, d.rendered)
	if err != nil {
		return nil, err
	}
	has := func(views []render.View, app string) bool {
		return slices.ContainsFunc(views, func(v render.View) bool { return v.App == app })
	}
	untouched := map[string]bool{}
	for _, app := range release.Spec.Apps {
		guard := team.GuardApp(app.Team)
		evicted := has(released, guard) && !has(local, guard)
		untouched[app.Name] = fleet.Team(app.Team) != nil && !evicted && !has(local, app.Name)
		if untouched[app.Name] && app.Name == d.app {
			fmt.Fprintf(d.s.Err, "Warning: %s is not compared, because it is in the repository of team %s\n", app.Name, app.Team)
		}
	}
	return slices.DeleteFunc(released, func(v render.View) bool { return untouched[v.App] }), nil
}
