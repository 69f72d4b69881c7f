package assignment

import (
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/window"
)

// scheduleIn returns the part of a site's schedule that times the site's turn in a rollout.
//
// A rollout's apps have the same rules when they are pushed. If the rules change afterwards, the app that is nearest
// to its activation decides. That is safe, because the site checks each app's own rules.
func (l *Ledger) scheduleIn(r *Rollout, s *sites.Seat, site *schedule.Site) *schedule.Site {
	if !site.SelectsApps() {
		return site
	}
	app, nearest := "", 0
	if len(r.Apps) > 0 {
		app = r.Apps[0]
	}
	for _, st := range s.States {
		if n := nearness(st.Wait); n > nearest && r.Assesses(st.App) {
			app, nearest = st.App, n
		}
	}
	if current := l.CurrentRollout(app); current != nil {
		app = window.AppName(current.appsTeam(), app)
	}
	return site.ForApp(app)
}

// nearness ranks how soon an app that waits can use a turn.
func nearness(reason wire.WaitReason) int {
	switch reason {
	case "":
		return 0
	case wire.WaitDependency:
		return 1
	case wire.WaitFreeze:
		return 2
	case wire.WaitQueued:
		return 4
	}
	return 3
}
