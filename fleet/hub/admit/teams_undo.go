package admit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/internal/window"
	"github.com/atollhq/atoll/internal/prose"
)

// mayUndoNow checks a team's undo against the state of the sites. An undo skips windows, freezes and holds so that a
// bad change can always be taken back. Any other target than the default is a new change, which must not skip them.
func (p *Plugin) mayUndoNow(ctx context.Context, r *api.Rollout, to string) error {
	windows, err := p.Rollouts.Windows(ctx)
	if err != nil {
		return fmt.Errorf("list the windows: %w", err)
	}
	schedules, now, guard := schedule.NewSet(windows), time.Now(), team.GuardApp(r.Labels[api.LabelTeam])
	closed, ahead, apps := 0, false, assignment.RemainingApps(r)
	err = p.Sites.VisitSeats(ctx, nil, func(s *sites.Seat) {
		if !assignment.Eligible(s) {
			return
		}
		ahead = ahead || assignment.Ahead(s)
		// All the team's sites count, because the target may have the apps at other sites than today.
		ofTeam := slices.ContainsFunc(s.Apps, func(a sites.ToldApp) bool { return a.App == guard })
		site := schedules.For(s.Labels, s.TimeZone)
		waits := func(app string) bool { return !site.ForApp(window.AppName(r.Labels[api.LabelTeam], app)).Open(now) }
		if ofTeam && (s.Hold != nil || slices.ContainsFunc(apps, waits) || (len(apps) == 0 && waits("*"))) {
			closed++
		}
	})
	switch {
	case err != nil:
		return fmt.Errorf("read the sites: %w", err)
	case ahead:
		return errors.New("the hub was restored from a backup, and an undo could take other owners' apps back to it: " +
			"push a revert, or ask the platform team")
	case closed > 0 && to != r.Status.DefaultUndo():
		return fmt.Errorf("a freeze, a hold or a closed window applies to %s, so a team can take back only its last change: "+
			"leave out --to, push a revert, or ask the platform team", prose.Count(closed, "site"))
	}
	return nil
}
