package node

import (
	"context"
	"net/netip"
	"time"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/network/podconn"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/network/vip/virtualip"
	"github.com/atollhq/atoll/pkg/node/membership"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

// addVIP adds what keeps the site's address on one living server.
func (n *Node) addVIP(g *run.Group, site *siteServer, store *run.Handle) error {
	if n.externalDatastore() {
		return nil
	}
	local := &health.APIProbe{URL: n.cfg.LocalURL() + "/readyz", CAFile: n.paths.ServerCA.Cert, CertFile: n.paths.AgentClient}
	local.Servers = site.box.Servers
	cfg := virtualip.Server{
		NodeIP: n.addr, Memory: vip.InDatastore(site.client), Leadership: membership.Majority{Store: site.store}, Datastore: site.store, API: local, Components: g.Status,
		ShedConnections: site.shedConnections, Unfit: site.fitness.Unfit, OthersHaveQuorum: site.fitness.OthersHaveQuorum,
		Certify: func() error {
			set, err := pki.Ensure(n.cfg.DataDir, n.subject(), n.clock, n.log)
			if err == nil {
				n.notePKI(set)
			}
			return err
		},
	}
	n.trouble(n.vip.Problems)
	n.advise(n.vip.Notes)
	g.Add(n.vip.Component(cfg, n.log), run.Needs(store), run.Restartable())
	n.trouble(func() []error { return n.vip.NetworkProblems(site.leads.Leads) })
	g.Add(n.vip.NetworksComponent(cfg, n.networks.Own, n.log), run.Needs(store), run.Restartable())
	clients := podconn.NewClients(func() map[netip.Addr]time.Time {
		// A holder without quorum may only be deaf. Its packets would draw the clients' ARP entries to it.
		if !site.leads.Leads() {
			return nil
		}
		return n.vip.Held()
	}, podconn.ToServers(n.peers), n.log)
	n.peers.Handle("PUT "+podconn.ClientsPath, peers.PodServers, peers.JSON(clients.Receive))
	g.Add(clients, run.Restartable())
	nodes := n.informers.Core().V1().Nodes().Lister()
	leaving := func(ctx context.Context) bool {
		node, err := nodes.Get(n.cfg.NodeName)
		return err == nil && node.Spec.Unschedulable || supervisor.ShuttingDown(ctx)
	}
	g.Add(n.vip.Departure(cfg, leaving, n.log), run.Needs(store), run.StopWithin(virtualip.DepartureTimeout+time.Second))
	g.Add(n.leadFacts(site, cfg), run.Needs(store)) // stops before the departure, which it would undo
	return nil
}
