package sessions

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// Resolver resolves the targets of tunnels.
type Resolver struct {
	Node    string
	Address netip.Addr
	Nodes   *peers.Network
	// Servers returns the other servers as stored on disk, and is nil on an agent.
	Servers func() []formation.Place
	// ClusterDNS is a function because an agent learns these values when it joins.
	ClusterDNS func() (domain string, server netip.Addr)
}

// Resolve resolves a node, a Service by the cluster's DNS, or any other name as the host would.
func (r Resolver) Resolve(ctx context.Context, name string) (addrs []netip.Addr, err error) {
	if name == r.Node {
		return []netip.Addr{r.Address}, nil
	}
	if node := r.Nodes.Node(name); node != nil {
		for _, a := range node.Status.Addresses {
			if addr, err := netip.ParseAddr(a.Address); err == nil && a.Type == corev1.NodeInternalIP {
				return []netip.Addr{addr}, nil
			}
		}
	}
	if r.Servers != nil {
		for _, other := range r.Servers() {
			if other.Name == name && len(other.Places) > 0 {
				return []netip.Addr{other.Places[0].Addr()}, nil
			}
		}
	}
	domain, dnsAddr := r.ClusterDNS()
	if strings.HasSuffix(name, ".svc") {
		name += "." + domain
	}
	if !strings.HasSuffix(name, "."+domain) {
		return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	}
	server := netip.AddrPortFrom(dnsAddr, 53).String()
	cluster := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server)
	}}
	addrs, err = cluster.LookupNetIP(ctx, "ip4", name+".")
	if failure := new(net.DNSError); errors.As(err, &failure) {
		failure.Server = server // in place of the host's, which was not asked
	}
	return addrs, err
}
