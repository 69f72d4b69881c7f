package hub

import (
	"context"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites/sitehistory"
)

// newHistory builds the sites' timelines. It needs the audit trail; the parent and the dashboard are wired later.
func (h *Hub) newHistory(p *parts) *sitehistory.Service {
	return sitehistory.New(sitehistory.Config{
		Sites: h.sites, Gate: p.gate, Objects: p.objects, Trail: p.trail, Log: h.log.With("component", "history"),
		Rollouts: func() []*api.Rollout { return p.dashboard.CachedRollouts() },
		AskRegion: func(ctx context.Context, region, path string, into any) error {
			return p.parent.Ask(ctx, region, path, into)
		},
	})
}
