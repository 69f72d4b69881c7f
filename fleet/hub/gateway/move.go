package gateway

import "github.com/atollhq/atoll/fleet/link/enrol"

// Identities returns the service and the store of the sites' keys, for moves between hubs.
func (g *Gateway) Identities() (*enrol.Service, enrol.Store) { return g.enrol, enrolStore{g.cfg.Sites} }
