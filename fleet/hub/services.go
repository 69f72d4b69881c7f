package hub

import (
	"github.com/atollhq/atoll/fleet/hub/services"
)

func (h *Hub) newServices(p *parts) *services.Relay {
	return services.New(services.Config{
		Dial: p.gateway.DialSite, LastHeard: p.gateway.Channel().LastHeard, Site: h.sites.Remembered,
		User: p.gate.User, StillValid: p.users.StillValid, Rules: p.gate.Rules(), Audit: p.audit.Record,
	})
}
