package node

import (
	"context"
	"net/netip"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/proxy"
	"github.com/atollhq/atoll/pkg/network/cni"
	"github.com/atollhq/atoll/pkg/network/masquerade"
	"github.com/atollhq/atoll/pkg/network/overlay"
	"github.com/atollhq/atoll/pkg/network/policy"
	"github.com/atollhq/atoll/pkg/node/internal/kubeargs"
	"github.com/atollhq/atoll/pkg/node/internal/nodeip"
	"github.com/atollhq/atoll/pkg/run"
)

// addNetwork adds pod networking: IP addresses, routes to other nodes, masquerading, network policies and DNS.
func (n *Node) addNetwork(g *run.Group, api, site, unpacked *run.Handle) {
	policySocket := PolicySocket
	if n.cfg.Disabled(config.NetworkPolicy) {
		policySocket = ""
	}
	network := cni.New(cni.Config{
		Client: n.asKubelet, NodeName: n.cfg.NodeName, ConfFile: n.paths.CNIConf, AddressDir: n.paths.CNIAddresses,
		MTU: nodeip.MTU(n.addr, overlay.Header), Policy: policySocket,
	}, n.log)
	addressed := g.Add(network, run.Needs(api), run.Restartable())
	g.Add(overlay.New(overlay.Config{
		Kubeconfig: n.paths.AgentKubeconfig, NodeName: n.cfg.NodeName, NodeIP: n.addr, Interface: n.cfg.FlannelIface,
		ClusterCIDR: n.cfg.ClusterCIDR, Backend: n.cfg.FlannelBackend, ConfFile: n.paths.FlannelConf,
	}, n.log), run.Needs(site, addressed), run.Restartable())
	g.Add(masquerade.New(masquerade.Config{
		PodCIDRs: []netip.Prefix{n.cfg.ClusterCIDR}, ServiceCIDRs: []netip.Prefix{n.cfg.ServiceCIDR}, Log: n.log,
	}), run.Needs(unpacked), run.Restartable())
	if policySocket != "" {
		g.Add(policy.New(policy.Config{
			NodeName: n.cfg.NodeName, Factory: n.informers, Builtins: []policy.Builtin{policy.DNS(n.cfg.DNSAddress())}, Socket: policySocket, Log: n.log,
		}), run.Needs(site, unpacked), run.Restartable())
	} else {
		g.Add(noPolicy(), run.Needs(unpacked), run.Restartable())
	}
	n.addDNS(g, network, site)
}

// noPolicy removes the rules of an earlier run, which would otherwise stay in force.
func noPolicy() run.Component {
	return run.Func("no-network-policy", func(ctx context.Context, ready func()) error {
		if err := policy.Remove(ctx, nil); err != nil {
			return err
		}
		ready()
		<-ctx.Done()
		return nil
	})
}

// addKubeProxy adds kube-proxy, which needs the bundled nft.
func (n *Node) addKubeProxy(g *run.Group, api, unpacked *run.Handle) {
	g.Add(proxy.New(proxy.Config{
		Args: kubeargs.Proxy(n.cfg, n.paths, n.addr), UserArgs: n.cfg.KubeProxyArgs, Healthz: kubeargs.ProxyHealthz,
	}, n.log), run.Needs(api, unpacked), run.Lingers())
}
