package hub

import (
	"context"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/sites"
)

// running returns what each site runs of each app, which after a failed or halted release is not what Git says.
func (r *releases) running(ctx context.Context) (func(site, app string) render.Running, error) {
	newest := r.newest()
	seats := map[string]*sites.Seat{}
	err := r.p.sites.EachSeat(ctx, nil, func(s *sites.Seat) {
		if s.Pin != "" || s.Suspend || s.Phase == api.PhaseRevoked {
			return // a push does not reach the site
		}
		// Nearly all reports only confirm the assignment, and a large fleet has too many to keep.
		differing := slices.Clone(slices.DeleteFunc(s.States, func(st sites.AppState) bool {
			return st.State == wire.StateHealthy && slices.Contains(s.Apps, sites.ToldApp{App: st.App, Bundle: st.Bundle})
		}))
		seats[s.Site] = &sites.Seat{Release: s.Release, Apart: s.Apart, Apps: s.Apps, States: differing}
	})
	if err != nil {
		return nil, fmt.Errorf("read what sites run: %w", err)
	}
	return func(site, app string) render.Running {
		if s := seats[site]; s != nil {
			return runningAt(s, app, newest)
		}
		return render.Running{}
	}, nil
}

// runningAt prefers the site's report to its assignment. A site without a report is taken to run its assignment.
func runningAt(s *sites.Seat, app, newest string) render.Running {
	var assigned wire.Digest
	if i := slices.IndexFunc(s.Apps, func(a sites.ToldApp) bool { return a.App == app }); i >= 0 {
		assigned = s.Apps[i].Bundle
	}
	run := render.Running{Bundle: assigned}
	if i := slices.IndexFunc(s.States, func(st sites.AppState) bool { return st.App == app }); i >= 0 {
		st := s.States[i]
		run.Bundle = st.Bundle
		run.Unapplied = st.Bundle != assigned || st.State == wire.StateRolledBack || st.State == wire.StateFailed
	}
	run.Behind = run.Unapplied || s.ReleaseOf(app) != newest
	return run
}

// capabilityChanged reports whether a site was upgraded or downgraded since a commit was rendered for it. The hub has
// already reacted to that change, so a stale rendering would hold an app back until the site changes again.
func (r *releases) capabilityChanged(rendered []render.Site) bool {
	return slices.ContainsFunc(rendered, func(then render.Site) bool {
		now, known := r.p.sites.Remembered(then.Name)
		return known && then.Capability != nil && *then.Capability != now.Status.AssumedCapability()
	})
}
