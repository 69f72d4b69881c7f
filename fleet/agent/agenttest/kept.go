package agenttest

// ListKept makes the hub ask, from each site's next hello on, for what the site has kept of removed apps. Without it the
// hub behaves as an older one.
func (h *Hub) ListKept() { h.kept.Store(true) }
