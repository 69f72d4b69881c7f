package hub

import (
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/alert/alerting"
	"github.com/atollhq/atoll/fleet/hub/dashboard/ui"
)

// newDashboard builds the dashboard's backend. It needs the alerts.
func (h *Hub) newDashboard(p *parts) (*ui.Backend, error) {
	return ui.New(ui.Config{
		Sites: h.sites, Objects: p.objects, Gate: p.gate, Tree: p.sources.Tree, Explain: p.why.Explainer, Images: p.siteImages,
		Alerts: p.alerts, Trail: p.trail, Logins: p.logins, Regions: p.parent, Log: h.log.With("component", "dashboard"),
		SiteAPIs: p.parent.Front(p.siteAPIs()), Bundle: p.blobs.Read,
		MaySteer:   p.admission.MaySteer,
		TeamAlerts: func(scope access.Scope) ui.TeamAlerts { return alerting.Reader{Service: p.alerts, Scope: scope} },
	})
}
