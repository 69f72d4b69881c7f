package agenttest

import (
	"context"
	"maps"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Retry asks a site to try the assigned release of an app again. The request lasts until the next Push.
func (h *Hub) Retry(site, app string) {
	h.mu.Lock()
	h.generation++
	d, retries := h.desired[site], map[string]int64{}
	maps.Copy(retries, d.Retries)
	retries[app] = h.generation
	d.Generation, d.Retries = h.generation, retries
	h.desired[site] = d
	delete(h.first, site)
	h.mu.Unlock()
	_ = h.Listener.Poke(context.Background(), site, d.Generation) // an offline site asks when it reconnects
}

// SetOrigins sets wire.Desired.Origins for the next Push.
func (h *Hub) SetOrigins(origins map[string]wire.Origin) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.origins = origins
}
