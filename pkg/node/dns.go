package node

import (
	"context"
	"net/netip"
	"time"

	discoverylisters "k8s.io/client-go/listers/discovery/v1"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/proxy"
	"github.com/atollhq/atoll/pkg/network/cni"
	"github.com/atollhq/atoll/pkg/network/dns"
	"github.com/atollhq/atoll/pkg/network/dns/clusterdns"
	"github.com/atollhq/atoll/pkg/network/dns/localdns"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// addDNS adds the cluster DNS server, which listens on the gateway address of the pod network.
func (n *Node) addDNS(g *run.Group, network *cni.Network, site *run.Handle) {
	g.Add(n.podResolvConf())
	if !n.cfg.Disabled(config.CoreDNS) {
		n.addCoreDNS(g, network, site)
	} else {
		g.Add(clusterdns.Disabled(n.asAgent, n.cfg.NodeName, n.log), run.Needs(site))
	}
}

func (n *Node) podResolvConf() clusterdns.PodFile {
	file := clusterdns.PodFile{Path: n.paths.ResolvConf, Configured: n.cfg.ResolvConf, Log: n.log}
	if !n.cfg.Disabled(config.CoreDNS) {
		file.ClusterDNS = n.cfg.DNSAddress()
	}
	return file
}

func (n *Node) addCoreDNS(g *run.Group, network *cni.Network, site *run.Handle) {
	listen := func(ctx context.Context) (netip.Addr, error) {
		cidr, err := network.PodCIDR(ctx)
		if err != nil {
			return netip.Addr{}, err
		}
		return cni.Gateway(cidr), nil
	}
	resolvers := clusterdns.Resolvers{
		NodeName: n.cfg.NodeName, ResolvConf: n.cfg.ResolvConf, Site: n.siteDNS,
		Nodes: n.informers.Core().V1().Nodes().Lister(), Client: n.asKubelet, Log: n.log,
	}
	wildcards := &clusterdns.Wildcards{ResolvConf: n.cfg.ResolvConf, Server: listen}
	server := dns.New(dns.Config{
		Listen: func(ctx context.Context) (netip.Addr, error) {
			defer n.ownPorts.Reclaim(ctx) // once the address is known
			return listen(ctx)
		},
		Host:  dns.HostSources{HostsFile: "/etc/hosts", AvahiSocket: "/run/avahi-daemon/socket"},
		Peers: resolvers.Peers, Ranges: []netip.Prefix{n.cfg.ClusterCIDR, n.cfg.ServiceCIDR},
		Domain: n.cfg.ClusterDomain, Kubeconfig: layout.DNSViewKubeconfig, ResolvConf: n.cfg.ResolvConf, Custom: "/etc/atoll/dns",
		Started: n.kubeLog.Reclaim, Site: n.siteDNS, StateDir: n.paths.DNSState,
		CheckAPI: func(ctx context.Context) error {
			return n.asAgent.Discovery().RESTClient().Get().AbsPath("/version").Timeout(3 * time.Second).Do(ctx).Error()
		},
		Publish: func(ctx context.Context, addr netip.Addr) error {
			clusterdns.AwaitSynced(ctx, netip.AddrPortFrom(addr, 53), n.cfg.ClusterDomain)
			clusterdns.AwaitOverlay(ctx, g.Status, n.peers.Nodes)
			return clusterdns.Publish(ctx, n.asAgent, n.cfg.NodeName, addr)
		},
	}, n.log)
	n.trouble(server.Problems, resolvers.Problems, wildcards.Problems)
	n.advise(server.Notes, resolvers.Notes, wildcards.Notes)
	serving := g.Add(n.withView(server, n.dnsKubeconfig(), layout.DNSViewKubeconfig), run.Needs(site), run.Restartable())
	g.Add(resolvers, run.Restartable())
	g.Add(wildcards, run.Needs(serving), run.Restartable())
	n.dnsRoute = localdns.Route{Service: n.cfg.DNSAddress(), Server: func(ctx context.Context) (netip.Addr, error) {
		addr, err := listen(ctx)
		if err == nil {
			clusterdns.AwaitSyncedForGood(ctx, netip.AddrPortFrom(addr, 53), n.cfg.ClusterDomain)
		}
		return addr, err
	}}
}

// addDNSDrain must follow all components that serve something, so that the rest still runs during the drain.
func (n *Node) addDNSDrain(g *run.Group) {
	g.Add(clusterdns.Drain{
		Client: n.asAgent, NodeName: n.cfg.NodeName, Log: n.log,
		Slices:     discoverylisters.NewEndpointSliceLister(n.endpoints.EndpointSlices().GetIndexer()),
		AwaitRules: func(ctx context.Context, after time.Time) { proxy.AwaitRules(ctx, kubeargs.ProxyHealthz, after) },
	}, run.StopWithin(clusterdns.DrainTimeout+time.Second))
	if n.dnsRoute != nil { // stops before the drain, which then moves this node's pods to the other servers too
		g.Add(n.dnsRoute, run.Restartable())
	}
}

func (n *Node) siteDNS() dns.Site {
	return clusterdns.Site(n.settings.Current(), n.cfg.ClusterCIDR, n.cfg.ResolvConf)
}

// dnsKubeconfig is the identity of the DNS server: one of its own on servers; agents have one identity for all that is not upstream's.
func (n *Node) dnsKubeconfig() string {
	if n.cfg.Role == config.Server {
		return n.paths.CoreDNSKubeconfig
	}
	return n.paths.AgentKubeconfig
}
