package node

import (
	"net/netip"
	"slices"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/hostnet"
	"github.com/atollhq/atoll/pkg/network/networks"
	"github.com/atollhq/atoll/pkg/status/health"
)

// addHostNetwork adds the repair of the host's network. It must follow the components that fill n.hostnet.
func (n *Node) addHostNetwork(g *run.Group, unpacked *run.Handle) {
	cfg := n.hostnet
	cfg.Tables[hostnet.ServiceTable] = hostnet.Table{
		Name: hostnet.IP("kube-proxy"), Chain: "services", Component: "kube-proxy", Rewrite: n.endpoints.ResyncKubeProxy,
	}
	cfg.Tables[hostnet.NetworksTable] = hostnet.Table{
		Name: hostnet.Inet(networks.TableName), Chain: "forward", Component: n.networks.Name(),
		Wanted: n.networks.Enforces, Rewrite: n.networks.Rewrite, Changed: n.networks.TableChanged,
	}
	cfg.LinksChanged = func() {
		n.networks.Look()
		if overlay := n.hostnet.LinksChanged; overlay != nil {
			overlay()
		}
	}
	cfg.Firewall, cfg.Needs = health.Firewall(n.cfg, n.addr), hostnet.SiteNeeds(n.informers.Core().V1())
	cfg.Pods = hostnet.Pods{AddressDir: n.paths.CNIAddresses, PluginDir: n.bundle.Paths().CNI, RuntimeSocket: ContainerdSocket}
	cfg.VirtualIPs, cfg.KubeProxyArgs, cfg.ServiceRange = n.vip.Held, n.cfg.KubeProxyArgs, n.cfg.ServiceCIDR
	cfg.Ready = func(name string) bool {
		return slices.ContainsFunc(g.Status(), func(c run.Status) bool { return c.Name == name && c.State == run.Ready })
	}
	cfg.FurtherAddresses = func() (own []netip.Addr) {
		for _, network := range n.furtherNetworks() {
			own = append(own, n.networks.Own(network.Name))
		}
		return own
	}
	n.repairs = hostnet.New(cfg)
	n.trouble(cfg.Ledger.Problems, n.repairs.Problems)
	n.advise(cfg.Ledger.Notes, n.repairs.Notes)
	g.Add(cfg.Ledger.Events(n.asKubelet.CoreV1().Events(""), n.cfg.NodeName))
	g.Add(n.repairs, run.Needs(unpacked), run.Restartable())
}
