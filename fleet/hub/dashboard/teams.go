package dashboard

import (
	"fmt"
	"net/http"
)

// TeamView replaces the dashboard's sources for a viewer who is in a team. The sources hold only what that viewer may
// see, so no handler needs a rule for teams.
type TeamView struct {
	// Names lists the viewer's teams, separated by commas.
	Names string
	// Only is set if the viewer has no ordinary grant.
	Only    bool
	Fleet   *Fleet
	Backend Backend
	Alerts  Alerts
}

// forTeams is signedIn for a handler that also serves teams, from their TeamView.
func (d *Dashboard) forTeams(next func(*Dashboard, http.ResponseWriter, viewing)) http.HandlerFunc {
	return d.withSession(func(w http.ResponseWriter, r viewing) {
		team := r.viewer.Team
		if team == nil {
			next(d, w, r)
			return
		}
		own := &Dashboard{cfg: d.cfg, done: d.done}
		own.cfg.Fleet, own.cfg.Backend, own.cfg.Alerts = team.Fleet, team.Backend, team.Alerts
		viewer := *r.viewer
		viewer.Sees = func(map[string]string) bool { return true }
		r.viewer = &viewer
		next(own, w, r)
	})
}

// signedIn wraps a handler that needs a session, and refuses a viewer who has only teams.
func (d *Dashboard) signedIn(next func(w http.ResponseWriter, r viewing)) http.HandlerFunc {
	return d.withSession(func(w http.ResponseWriter, r viewing) {
		if r.viewer.teamOnly() {
			d.fail(w, fmt.Errorf("%w: this page is for the platform team", ErrForbidden))
			return
		}
		next(w, r)
	})
}

func (v *Viewer) teamOnly() bool { return v.Team != nil && v.Team.Only }

// Revision changes with every change of the fleet's sites, board and alerts.
func (f *Fleet) Revision() int64 {
	seq, _ := f.position()
	return seq
}
