package node

import (
	"context"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/networks"
	"github.com/atollhq/atoll/pkg/network/vip/virtualip"
	"github.com/atollhq/atoll/pkg/status/health"
)

// furtherNetworks returns the LANs that the SiteSettings keep apart from the main one.
func (n *Node) furtherNetworks() settings.Networks {
	return n.settings.Current().Accepted.Spec.Networks
}

// servedNetworks returns furtherNetworks without the virtual IPs that no server would hold.
func (n *Node) servedNetworks() (served settings.Networks) {
	for _, network := range n.furtherNetworks() {
		if n.externalDatastore() {
			network.VirtualIPs = nil
		}
		served = append(served, network)
	}
	return served
}

// addNetworkFilter sets n.networks. It must follow addEndpoints, and come before the kubelet has run.
func (n *Node) addNetworkFilter(g *run.Group, unpacked *run.Handle) error {
	routes, err := networks.RoutesByDefault(n.paths.NoTransit, n.paths.KubeletConfig)
	if err != nil {
		return err
	}
	n.networks = networks.New(networks.Config{
		NodeName: n.cfg.NodeName, NodeIP: n.addr, Server: n.cfg.Role == config.Server, PodRange: n.cfg.ClusterCIDR, RoutesByDefault: routes,
		Settings: n.settings.Current, Core: n.informers.Core().V1(), Client: n.asKubelet, MovedPods: n.endpoints.Addresses, Log: n.log,
	})
	n.trouble(n.networks.Problems)
	n.advise(n.networks.Notes)
	g.Add(n.networks, run.Needs(unpacked))
	return nil
}

// networkTakeover returns what brings the leadership, and so the virtual IPs, to a server that serves them better.
func (n *Node) networkTakeover(site *siteServer, s virtualip.Server) run.Component {
	began := time.Now()
	leader := func(ctx context.Context) string {
		for _, server := range site.servers(ctx) {
			if server.Leader {
				return server.Name
			}
		}
		return ""
	}
	return n.networks.Takeover(networks.Takeover{
		Leader: leader,
		Forwards: func(ctx context.Context) bool {
			hasAddress := n.vip.Status() != nil || len(n.furtherNetworks()) > 0
			return hasAddress && n.probe.OutdoesLeader(ctx, leader, n.asController)
		},
		Ready: func(ctx context.Context) bool {
			return !s.Unfit() && !n.probe.Fault().Failing() && health.ServesTraffic(s.Components(), time.Since(began)) && s.API.Check(ctx) == nil
		},
		Request: s.Datastore.RequestLeadership,
	})
}
