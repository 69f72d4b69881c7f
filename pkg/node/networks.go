package node

import (
	"context"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/failover/liveness"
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
func (n *Node) addNetworkFilter(g *run.Group, unpacked *run.Handle, teamDrops func() []error) error {
	routes, err := networks.RoutesByDefault(n.paths.NoTransit, n.paths.KubeletConfig)
	if err != nil {
		return err
	}
	n.networks = networks.New(networks.Config{
		NodeName: n.cfg.NodeName, NodeIP: n.addr, Server: n.cfg.Role == config.Server, PodRange: n.cfg.ClusterCIDR, RoutesByDefault: routes,
		Settings: n.settings.Current, Core: n.informers.Core().V1(), Client: n.asKubelet, MovedPods: n.endpoints.Addresses, Log: n.log,
		ServiceRange: n.cfg.ServiceCIDR, VirtualIPs: n.vip.All, TeamDrops: teamDrops,
	})
	n.vip.OnChange(n.networks.Look)
	n.trouble(n.networks.Problems)
	n.advise(n.networks.Notes)
	g.Add(n.networks, run.Needs(unpacked))
	return nil
}

// leadFacts returns what helps the leadership, and so the virtual IPs, to the server that serves them best.
func (n *Node) leadFacts(site *siteServer, s virtualip.Server) run.Component {
	began := time.Now()
	return liveness.NewLead(site.fitness, liveness.LeadConfig{
		Routes:   func() bool { return health.ServesTraffic(s.Components(), time.Since(began)) },
		CheckAPI: s.API.Check, Lacks: n.networks.Lacks,
		NoPods: func(ctx context.Context, leader string) []string {
			if n.vip.Status() == nil && len(n.furtherNetworks()) == 0 {
				return nil
			}
			return n.probe.Failing(ctx, leader, n.asController)
		},
	})
}
