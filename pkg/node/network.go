package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/kube/kubelet"
	"github.com/atollhq/atoll/pkg/kube/proxy"
	"github.com/atollhq/atoll/pkg/network/cni"
	"github.com/atollhq/atoll/pkg/network/endpoints"
	"github.com/atollhq/atoll/pkg/network/exposure"
	"github.com/atollhq/atoll/pkg/network/hostnet"
	"github.com/atollhq/atoll/pkg/network/masquerade"
	"github.com/atollhq/atoll/pkg/network/podconn"
	"github.com/atollhq/atoll/pkg/network/podprobe"
	"github.com/atollhq/atoll/pkg/network/policy"
	"github.com/atollhq/atoll/pkg/network/policy/cniplugin"
	"github.com/atollhq/atoll/pkg/network/tftp"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/trade/oom"
)

// addNetwork adds pod networking: IP addresses, routes to other nodes, masquerading, network policies and DNS. The
// result names the teams' connections that were dropped lately.
func (n *Node) addNetwork(g *run.Group, api, site, unpacked *run.Handle) (teamDrops func() []error) {
	teamDrops = func() []error { return nil }
	policySocket := PolicySocket
	if n.cfg.Disabled(config.NetworkPolicy) {
		policySocket = ""
	}
	// No other node routes the old range any more. Pods need new sandboxes, and DNS and the overlay a new start.
	hooks := cni.RangeHooks{Changed: fmt.Errorf("%w: the node's pod range has changed", errAgain), KillPods: failover.Cgroups{}.KillAll}
	network := cni.NewWithRangeHooks(cni.Config{
		Client: n.asKubelet, NodeName: n.cfg.NodeName, ConfFile: n.paths.CNIConf, AddressDir: n.paths.CNIAddresses,
		MTU: n.podMTU(), Policy: policySocket, IPAM: layout.IPAMSocket,
	}, hooks, n.log)
	n.addOwnPorts(g, network)
	n.addAllocator(g)
	n.addEndpoints(g, network)
	addressed := g.Add(network, run.Needs(api), run.RestartableAfter(func(err error) bool { return !errors.Is(err, errAgain) }))
	n.addOverlay(g, site, addressed)
	n.hostnet.Links[hostnet.Gateway] = network.RepairGateway
	nat := masquerade.New(masquerade.Config{
		PodCIDRs: []netip.Prefix{n.cfg.ClusterCIDR}, ServiceCIDRs: []netip.Prefix{n.cfg.ServiceCIDR}, Log: n.log,
	})
	n.hostnet.Tables[hostnet.MasqueradeTable] = hostnet.Table{
		Name: hostnet.Inet(masquerade.TableName), Chain: "postrouting", Component: nat.Name(),
		Rewrite: nat.Rewrite, Changed: nat.TableChanged,
	}
	g.Add(nat, run.Needs(unpacked), run.Restartable())
	g.Add(tftp.Helper(n.log))
	g.Add(podconn.New(podconn.Config{Factory: n.informers, PodRange: n.cfg.ClusterCIDR}, n.log), run.Needs(unpacked), run.Restartable())
	if policySocket != "" {
		policies := policy.New(policy.Config{
			NodeName: n.cfg.NodeName, Factory: n.informers, Builtins: []policy.Builtin{policy.DNS(n.cfg.DNSAddress())}, Socket: policySocket, Log: n.log,
			Addresses: n.endpoints.Addresses, Site: n.policySite,
		})
		n.settings.OnChange(policies.SiteChanged)
		teamDrops = policies.Notes
		n.advise(teamDrops)
		n.endpoints.OnAddresses(policies.AddressesChanged)
		n.hostnet.Tables[hostnet.PolicyTable] = hostnet.Table{
			Name: hostnet.Inet(policy.TableName), Chain: "forward", Component: policies.Name(),
			Wanted: policies.Enforces, Rewrite: policies.Rewrite, Changed: policies.TableChanged,
		}
		g.Add(policies, run.Needs(site, unpacked), run.Restartable())
	} else {
		g.Add(noPolicy(), run.Needs(unpacked), run.Restartable())
	}
	n.addDNS(g, network, site)
	n.addProbe(g, network)
	return teamDrops
}

func (n *Node) policySite() policy.Site {
	api := uint16(n.cfg.HTTPSPort)
	site := policy.Site{
		PodRange: n.cfg.ClusterCIDR, ServiceRange: n.cfg.ServiceCIDR, Networks: n.furtherNetworks(),
		Ports: []policy.PortRange{{Protocol: corev1.ProtocolTCP, First: api, Last: api}},
	}
	for _, addr := range append([]netip.Addr{n.addr}, n.vip.All()...) { // without quorum, the Node may lack them
		site.Addresses = append(site.Addresses, netip.PrefixFrom(addr, addr.BitLen()))
	}
	return site
}

// addAllocator adds the components that give each pod its reserved address.
func (n *Node) addAllocator(g *run.Group) {
	allocator := cni.NewAllocator(cni.AllocatorConfig{
		NodeName: n.cfg.NodeName, Factory: n.informers, File: n.paths.PodAddresses, AddressDir: n.paths.CNIAddresses,
	}, n.log)
	n.trouble(allocator.Problems)
	g.Add(allocator)
	g.Add(run.Func("ipam-socket", func(ctx context.Context, ready func()) error {
		return cniplugin.ServeAddresses(ctx, layout.IPAMSocket, allocator.Assign, ready)
	}), run.Restartable())
}

// addEndpoints adds the node's view of Services and EndpointSlices, and sets n.endpoints.
func (n *Node) addEndpoints(g *run.Group, network *cni.Network) {
	leases := n.asKubelet.CoordinationV1().Leases(corev1.NamespaceNodeLease)
	view := endpoints.New(endpoints.Config{
		NodeName: n.cfg.NodeName, Factory: n.informers, Sandboxes: cni.InUse, BalancerAddress: exposure.BalancerAddress(n.addr, n.furtherNetworks),
		Withhold: n.ownPorts.Withhold, Address: n.addr, ProbeIP: podprobe.ServiceIP(n.cfg.ServiceCIDR),
		Lease: func(ctx context.Context) (*coordinationv1.Lease, error) {
			return leases.Get(ctx, n.cfg.NodeName, metav1.GetOptions{ResourceVersion: "0"})
		},
		Gateway: func(ctx context.Context) (netip.Addr, error) {
			cidr, err := network.PodCIDR(ctx)
			return cni.Gateway(cidr), err
		},
		LocalPods: func(ctx context.Context) ([]*corev1.Pod, error) { return kubelet.Pods(ctx, layout.KubeletDir) },
		Paused: func() []types.UID {
			frozen, _ := failover.Cgroups{}.Frozen() // where pods cannot be frozen, none is
			return frozen
		},
	}, n.log)
	n.mu.Lock()
	n.endpoints = view
	n.mu.Unlock()
	n.trouble(view.Problems)
	g.Add(view)
}

// withView runs c after writing the kubeconfig through which c reads the node's view with the identity in from.
func (n *Node) withView(c run.Component, from, to string) run.Component {
	return run.Func(c.Name(), func(ctx context.Context, ready func()) error {
		if err := n.endpoints.WriteKubeconfig(from, to); err != nil {
			return err
		}
		return c.Run(ctx, ready)
	})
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
	args := kubeargs.Proxy(n.cfg, n.paths, n.addr)
	args["kubeconfig"] = layout.KubeProxyViewKubeconfig
	args["oom-score-adj"] = strconv.Itoa(oom.Score()) // kube-proxy applies it to the whole process
	kubeProxy := proxy.New(proxy.Config{Args: args, UserArgs: n.cfg.KubeProxyArgs, Healthz: kubeargs.ProxyHealthz}, n.log)
	g.Add(n.withView(kubeProxy, n.paths.KubeProxyKubeconfig, layout.KubeProxyViewKubeconfig), run.Needs(api, unpacked), run.Lingers())
}
