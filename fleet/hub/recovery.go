package hub

import "github.com/atollhq/atoll/fleet/hub/backup/recovery"

// newRecovery builds the coordinator of restores, failovers and failbacks. It needs the gateway.
func (h *Hub) newRecovery(p *parts) *recovery.Service {
	return recovery.New(recovery.Config{
		Sites: h.sites, Gateway: p.gateway, ReadBundle: p.blobs.Read, Leads: p.elector.Leads, Audit: p.audit.Record,
		DeleteBackups: p.siteBackups.DeleteSite, Repositories: p.siteBackups.Repositories, Check: p.siteBackups.Check, HubID: h.id,
		Log: h.log.With("component", "recovery"),
	})
}
