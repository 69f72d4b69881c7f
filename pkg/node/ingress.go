package node

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/ingress/controller"
	"github.com/atollhq/atoll/pkg/ingress/gateway"
	"github.com/atollhq/atoll/pkg/ingress/ingresses"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
	"github.com/atollhq/atoll/pkg/ingress/supervisor"
	"github.com/atollhq/atoll/pkg/network/exposure"
	"github.com/atollhq/atoll/pkg/network/servicelb"
)

// addIngress adds the ingress proxy and its controller. site is ready when the API knows their rights. server is nil on
// an agent.
func (n *Node) addIngress(g *run.Group, unpacked, site *run.Handle, server *siteServer) error {
	// The proxy does not wait for the API: after a reboot it serves its stored routes.
	proxy := supervisor.New(supervisor.Config{Dir: n.paths.Ingress, Binary: filepath.Join(n.bundle.Paths().Bin, supervisor.BinaryName)}, n.log)
	g.Add(proxy, run.Needs(unpacked), run.Restartable())
	n.ingressCounts.Use(proxy, n.peers)
	n.advise(proxy.Notes)
	if server != nil {
		server.shedConnections = proxy.Shed
	}
	gateways, err := n.gatewaySource(server != nil)
	if err != nil {
		return err
	}
	if n.cfg.Disabled(config.Ingress) {
		proxy.Apply(route.Table{})
		published := exposure.Ingress{NodeName: n.cfg.NodeName, Server: server != nil, Agent: n.asAgent, Controller: n.asController, Gateways: gateways}
		g.Add(published.Disabled(n.log), run.Needs(site))
		return nil
	}
	cfg := controller.Config{
		NodeName: n.cfg.NodeName, ClusterDomain: n.cfg.ClusterDomain, Proxy: proxy, Reader: n.asAgent,
		Factory: n.informers, EndpointSlices: n.endpoints.EndpointSlices(), CipherSuites: n.profile.IngressCipherSuites,
		Reserved: map[uint16]string{}, HoldsPorts: servicelb.HoldsPorts, AwaitsPorts: servicelb.AwaitsIngressPorts,
		LookupHost: controller.LookupLikePods(netip.AddrPortFrom(n.cfg.DNSAddress(), 53), n.cfg.Disabled(config.CoreDNS), net.DefaultResolver),
	}
	for _, port := range servicelb.Reserved(n.cfg) {
		if port.Protocol == "TCP" {
			cfg.Reserved[uint16(port.Number)] = port.UsedBy
		}
	}
	if server != nil {
		cfg.Writer, cfg.Leads, cfg.VIPs = n.asController, server.leads.Settled, n.vip.All
		if n.externalDatastore() { // there is no leader; all servers write the same, as for servicelb
			cfg.Leads = func() bool { return true }
		}
	}
	cfg.Sources = []source.Source{ingresses.New(ingresses.Config{Reader: cfg.Reader, Writer: cfg.Writer}), gateways}
	cfg.UsesHubCA = func() bool { return n.certificateSettings().FromHub() }
	cfg.TrustedProxies = func() []netip.Prefix { return n.settings.Current().Accepted.Spec.Ingress.TrustedRanges() }
	c := controller.New(cfg, n.log)
	n.settings.OnChange(c.Reissue)
	n.settings.OnChange(c.Wake)
	n.trouble(c.Problems)
	n.advise(c.Notes)
	g.Add(c, run.Needs(site), run.Restartable())
	return nil
}

func (n *Node) gatewaySource(server bool) (_ *gateway.Source, err error) {
	cfg := gateway.Config{Log: n.log}
	if cfg.Read, err = clientcmd.BuildConfigFromFlags("", n.paths.AgentKubeconfig); err != nil {
		return nil, fmt.Errorf("read %s: %w", n.paths.AgentKubeconfig, err)
	}
	if server {
		if cfg.Write, err = clientcmd.BuildConfigFromFlags("", n.paths.ControllerKubeconfig); err != nil {
			return nil, fmt.Errorf("read %s: %w", n.paths.ControllerKubeconfig, err)
		}
	}
	return gateway.New(cfg)
}
