package node

import (
	"context"
	"errors"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/hostnet"
	"github.com/atollhq/atoll/pkg/network/nodeip"
	"github.com/atollhq/atoll/pkg/network/overlay"
	"github.com/atollhq/atoll/pkg/network/wireguard"
)

func (n *Node) podMTU() int {
	if n.cfg.FlannelBackend == wireguard.Backend {
		return nodeip.MTU(n.addr, wireguard.Overhead)
	}
	return nodeip.MTU(n.addr, overlay.Header)
}

// addOverlay adds the transport of pod traffic between nodes.
func (n *Node) addOverlay(g *run.Group, site, addressed *run.Handle) {
	nodes := wireguard.Cached(n.informers.Core().V1().Nodes())
	if n.cfg.FlannelBackend != wireguard.Backend {
		n.note(wireguard.Remove())
		n.trouble(func() []error { return wireguard.Mismatches(nodes(), n.cfg.NodeName) })
		flannel := overlay.New(overlay.Config{
			Kubeconfig: n.paths.AgentKubeconfig, NodeName: n.cfg.NodeName, NodeIP: n.addr, Interface: n.cfg.FlannelIface,
			ClusterCIDR: n.cfg.ClusterCIDR, Backend: n.cfg.FlannelBackend, ConfFile: n.paths.FlannelConf,
		}, n.log)
		flannel.ReportRoutes(n.hostnet.Ledger.Reporter(hostnet.NodeRoutes))
		n.hostnet.Links[hostnet.VXLAN] = flannel.RepairTunnel
		n.hostnet.LinksChanged = flannel.LinksChanged
		g.Add(flannel, run.Needs(site, addressed), run.Restartable())
		return
	}
	if n.cfg.FlannelIface != "" {
		n.note(remedy.Wrap(errors.New("flannel-iface has no effect with WireGuard"), "remove it, and set node-ip instead"))
	}
	mesh := wireguard.New(wireguard.Config{
		NodeName: n.cfg.NodeName, NodeIP: n.addr, ClusterCIDR: n.cfg.ClusterCIDR, MTU: n.podMTU(),
		KeyFile: n.paths.WireGuardKey, Nodes: nodes, Report: n.hostnet.Ledger.Reporter(hostnet.WireGuard),
		Patch: func(ctx context.Context, patch []byte) error {
			_, err := n.asAgent.CoreV1().Nodes().PatchStatus(ctx, n.cfg.NodeName, patch)
			return err
		},
	}, n.log)
	n.trouble(mesh.Problems)
	// The mesh needs no other component, so that its route precedes the first pod. An agent learns the backend only
	// after the host checks, and stops here if its kernel cannot encrypt.
	g.Add(mesh, run.RestartableAfter(func(err error) bool { return !errors.Is(err, wireguard.ErrUnsupported) }))
}
