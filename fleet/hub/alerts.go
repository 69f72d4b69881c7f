package hub

import (
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/alert/alerting"
	"github.com/atollhq/atoll/fleet/hub/hostupdate"
	"github.com/atollhq/atoll/internal/contract/expiry"
)

// newAlerts builds the alerts. They share the dashboard's cache of rollouts and host updates, which is built after them.
func (h *Hub) newAlerts(p *parts) *alerting.Service {
	return alerting.New(alerting.Config{
		Rules: p.gate.Rules(),
		Sites: h.sites, Objects: p.objects, Ping: p.gateway.Channel().Check, HubBackup: p.selfBackup.Status, Regions: p.regionFindings,
		FrontURL: h.cfg.URL, URLRoots: expiry.Parse(h.cfg.URLRoots),
		Changed:  p.history.Alert,
		Rollouts: func() ([]*api.Rollout, bool) { return p.dashboard.Rollouts() },
		Halts: func() ([]alert.Halt, bool) {
			halts, ok := p.runs.Halts()
			return append(halts, hostupdate.Halts(p.dashboard.HostUpdates())...), ok
		},
		Revised: func() { p.dashboard.SetAlerts(p.alerts.Summary) },
		HubURL:  h.URL(), DataDir: h.cfg.DataDir, CertFile: h.paths.APIServer, Log: h.log.With("component", "alerts"),
	})
}
