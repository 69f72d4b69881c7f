package dashboardtest

import "github.com/atollhq/atoll/fleet/hub/dashboard"

// Hold puts a site on hold, with a new version of pos staged.
func (h *Hub) Hold(name, reason string) { h.holds.Store(name, reason) }

func (h *Hub) showHold(d *dashboard.SiteDetail) {
	reason, held := h.holds.Load(d.Name)
	if !held {
		return
	}
	d.Hold, d.Windows = reason.(string), []string{"window night: daily 02:00-05:00", "freeze christmas: daily from 2026-12-20 to 2026-12-27"}
	for i := range d.Apps {
		if a := &d.Apps[i]; a.Name == "pos" {
			a.State, a.Stage, a.Running, a.Desired, a.Why = "pending", "staged", "healthy", digest("pos22"), "pos: held at the site: "+d.Hold
		}
	}
}
