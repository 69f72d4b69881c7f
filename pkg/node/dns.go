package node

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	discoveryapply "k8s.io/client-go/applyconfigurations/discovery/v1"
	metaapply "k8s.io/client-go/applyconfigurations/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/pkg/atomicfile"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/cni"
	"github.com/atollhq/atoll/pkg/network/dns"
	"github.com/atollhq/atoll/pkg/node/internal/layout"
	"github.com/atollhq/atoll/pkg/run"
)

// addDNS adds the cluster DNS server, which listens on the gateway address of the pod network.
func (n *Node) addDNS(g *run.Group, network *cni.Network, site *run.Handle) {
	if !n.cfg.Disabled(config.CoreDNS) {
		g.Add(n.withView(n.dns(network), n.dnsKubeconfig(), layout.DNSViewKubeconfig), run.Needs(site), run.Restartable())
	} else {
		g.Add(n.noDNS(), run.Needs(site))
	}
}

func (n *Node) dns(network *cni.Network) run.Component {
	server := dns.New(dns.Config{
		Listen: func(ctx context.Context) (netip.Addr, error) {
			cidr, err := network.PodCIDR(ctx)
			if err != nil {
				return netip.Addr{}, err
			}
			return cni.Gateway(cidr), nil
		},
		Domain: n.cfg.ClusterDomain, Kubeconfig: layout.DNSViewKubeconfig, ResolvConf: n.hostResolvConf(), Custom: "/etc/atoll/dns",
		Started: n.kubeLog.Reclaim, Site: n.siteDNS, StateDir: n.paths.DNSState,
		CheckAPI: func(ctx context.Context) error {
			return n.asAgent.Discovery().RESTClient().Get().AbsPath("/version").Timeout(3 * time.Second).Do(ctx).Error()
		},
		Publish: func(ctx context.Context, addr netip.Addr) error {
			return publishDNS(ctx, n.asAgent, n.cfg.NodeName, addr)
		},
	}, n.log)
	n.trouble(server.Problems)
	n.advise(server.Notes)
	return server
}

func (n *Node) siteDNS() dns.Site {
	d := n.settings.Current()
	site := dns.Site{ConfigMap: d.CoreDNS, Clients: []netip.Prefix{n.cfg.ClusterCIDR}}
	for _, addr := range d.Nodes {
		site.Clients = append(site.Clients, netip.PrefixFrom(addr, addr.BitLen()))
	}
	for _, h := range d.Accepted.Spec.DNS.Hosts {
		site.Hosts = append(site.Hosts, dns.Host{IP: h.IP, Names: h.Hostnames})
	}
	for _, f := range d.Accepted.Spec.DNS.Forwarders {
		if f.Zone != "." || n.cfg.ResolvConf == "" { // --resolv-conf wins
			site.Forwarders = append(site.Forwarders, dns.Forwarder(f))
		}
	}
	return site
}

// dnsKubeconfig is the identity of the DNS server: one of its own on servers; agents have one identity for all that is not upstream's.
func (n *Node) dnsKubeconfig() string {
	if n.cfg.Role == config.Server {
		return n.paths.CoreDNSKubeconfig
	}
	return n.paths.AgentKubeconfig
}

// publishDNS adds this node to the Service kube-dns. The slice belongs to the node object, so that it goes when the node does.
func publishDNS(ctx context.Context, client kubernetes.Interface, nodeName string, addr netip.Addr) error {
	node, err := client.CoreV1().Nodes().Get(ctx, nodeName, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read the node object: %w", err)
	}
	port := func(name string, protocol corev1.Protocol) *discoveryapply.EndpointPortApplyConfiguration {
		return discoveryapply.EndpointPort().WithName(name).WithPort(53).WithProtocol(protocol)
	}
	slice := discoveryapply.EndpointSlice("kube-dns-"+nodeName, metav1.NamespaceSystem).
		WithLabels(map[string]string{discoveryv1.LabelServiceName: "kube-dns", discoveryv1.LabelManagedBy: "atoll"}).
		WithOwnerReferences(metaapply.OwnerReference().WithAPIVersion("v1").WithKind("Node").WithName(nodeName).WithUID(node.UID)).
		WithAddressType(discoveryv1.AddressTypeIPv4).
		WithEndpoints(discoveryapply.Endpoint().WithAddresses(addr.String()).WithNodeName(nodeName).
			WithConditions(discoveryapply.EndpointConditions().WithReady(true))).
		WithPorts(port("dns", corev1.ProtocolUDP), port("dns-tcp", corev1.ProtocolTCP))
	_, err = client.DiscoveryV1().EndpointSlices(metav1.NamespaceSystem).Apply(ctx, slice, metav1.ApplyOptions{FieldManager: fieldManager, Force: true})
	return err
}

// noDNS takes this node out of the Service kube-dns, in which an earlier run may have left it: the owner's own DNS may have a Service of that name.
func (n *Node) noDNS() run.Component {
	return run.Func("no-dns", func(ctx context.Context, ready func()) error {
		ready()
		for ctx.Err() == nil {
			err := withdrawDNS(ctx, n.asAgent, n.cfg.NodeName)
			if err == nil {
				break
			}
			n.log.Debug("cannot withdraw the DNS endpoint yet", "err", err)
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
		<-ctx.Done()
		return nil
	})
}

// withdrawDNS empties what publishDNS has made. Nodes have no right to delete it.
func withdrawDNS(ctx context.Context, client kubernetes.Interface, nodeName string) error {
	_, err := client.DiscoveryV1().EndpointSlices(metav1.NamespaceSystem).Patch(ctx, "kube-dns-"+nodeName, types.MergePatchType, []byte(`{"endpoints":[]}`), metav1.PatchOptions{FieldManager: fieldManager})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// hostResolvConf is the resolv.conf with the servers for names outside the cluster. Where the host's own points to a stub on
// loopback, which pods cannot reach, systemd-resolved keeps the real one elsewhere.
func (n *Node) hostResolvConf() string {
	if n.cfg.ResolvConf != "" {
		return n.cfg.ResolvConf
	}
	const host, resolved = "/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"
	data, err := os.ReadFile(host)
	if err == nil && strings.Contains(string(data), "nameserver 127.") {
		if _, err := os.Stat(resolved); err == nil {
			return resolved
		}
	}
	return host
}

// podResolvConf is the file that pods with dnsPolicy Default get: the host's, or an empty one where the host has none, because the
// kubelet would start no pod without the file.
func (n *Node) podResolvConf() string {
	host := n.hostResolvConf()
	if _, err := os.Stat(host); err == nil {
		return host
	}
	if _, err := atomicfile.WriteIfChanged(n.paths.ResolvConf, []byte("# this host has no resolv.conf\n"), 0o644); err != nil {
		n.log.Warn("cannot write an empty resolv.conf", "err", err)
	}
	return n.paths.ResolvConf
}
