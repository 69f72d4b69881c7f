package access

import (
	"context"
	"log/slog"
	"sync"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/controller"
)

// Follow keeps the rules at what the API says until ctx ends. It is ready when the grants were read once.
func (r *Rules) Follow(ctx context.Context, config *rest.Config, log *slog.Logger, ready func()) error {
	var (
		mu         sync.Mutex
		teams      []api.Team
		teamGrants []api.TeamGrant
	)
	group, ctx := errgroup.WithContext(ctx)
	teamsRead, teamGrantsRead := make(chan struct{}), make(chan struct{})
	group.Go(func() error {
		return controller.Follow[*api.Team, *api.TeamList](ctx, config, log, func() { close(teamsRead) }, func(all []*api.Team) {
			mu.Lock()
			defer mu.Unlock()
			teams = values(all)
			if teamGrants != nil { // after a restart of Follow, the old grants stay until the new ones are read
				r.SetTeams(teams, teamGrants)
			}
		})
	})
	group.Go(func() error {
		return controller.Follow[*api.TeamGrant, *api.TeamGrantList](ctx, config, log, func() { close(teamGrantsRead) }, func(all []*api.TeamGrant) {
			mu.Lock()
			defer mu.Unlock()
			teamGrants = values(all)
			r.SetTeams(teams, teamGrants)
		})
	})
	group.Go(func() error {
		return controller.Follow[*api.Grant, *api.GrantList](ctx, config, log, ready, func(all []*api.Grant) {
			// The first Set lets RBAC decide for users without grants, so the teams' users must be known by then.
			for _, read := range []chan struct{}{teamsRead, teamGrantsRead} {
				select {
				case <-read:
				case <-ctx.Done():
					return
				}
			}
			if damaged := r.Set(values(all)); len(damaged) > 0 {
				log.Warn("grants with a role or a selector that cannot be read give nothing", "grants", damaged)
			}
		})
	})
	return group.Wait()
}

func values[T any](pointers []*T) []T {
	all := make([]T, len(pointers))
	for i, p := range pointers {
		all[i] = *p
	}
	return all
}
