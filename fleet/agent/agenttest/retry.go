package agenttest

import (
	"context"
	"maps"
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
