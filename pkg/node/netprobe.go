package node

import (
	"context"
	"time"

	discoverylisters "k8s.io/client-go/listers/discovery/v1"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/kube/proxy"
	"github.com/atollhq/atoll/pkg/network/cni"
	"github.com/atollhq/atoll/pkg/network/hostnet"
	"github.com/atollhq/atoll/pkg/network/netprobe"
	"github.com/atollhq/atoll/pkg/network/podprobe"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/status/health"
)

// addProbe sets n.probe. It must follow addDNS, so that the probe stops before the DNS server does.
func (n *Node) addProbe(g *run.Group, network *cni.Network) {
	n.probe = netprobe.New(netprobe.Config{
		NodeName: n.cfg.NodeName, PodRange: network.PodCIDR, ServiceIP: podprobe.ServiceIP(n.cfg.ServiceCIDR),
		DNSIP: n.cfg.DNSAddress(), Domain: n.cfg.ClusterDomain, Components: g.Status,
		AwaitRules: func(ctx context.Context) { proxy.AwaitRules(ctx, kubeargs.ProxyHealthz, time.Time{}) },
		Slices:     discoverylisters.NewEndpointSliceLister(n.endpoints.EndpointSlices().GetIndexer()),
		Core:       n.informers.Core().V1(), Client: n.asKubelet, Log: n.log.With("component", "pod-probe"),
		Report: n.hostnet.Ledger.Reporter(hostnet.ProbeLink), LANBlocked: func() bool { return n.repairs.BlocksServices() },
		Firewalls: health.Firewall(n.cfg, n.addr).Present,
	})
	n.trouble(n.probe.Problems) // never Failing, which would roll an upgrade back because of the host's firewall
	n.advise(n.probe.Notes)
	g.Add(n.probe, run.Restartable())
}
