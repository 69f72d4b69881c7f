package controller

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
)

// LookupLikePods returns a Config.LookupHost that asks the cluster's DNS server.
//
// The node's resolver gets the names that the server does not know, because those may rely on the node's search
// domains. A silent server is no reason to ask the node, which could have another address for a name of dns.hosts,
// unless the site may have no such server at all.
func LookupLikePods(server netip.AddrPort, mayBeAbsent bool, node *net.Resolver) func(context.Context, string) ([]netip.Addr, error) {
	cluster := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.String())
	}}
	return func(ctx context.Context, host string) ([]netip.Addr, error) {
		if addr, err := netip.ParseAddr(host); err == nil {
			return []netip.Addr{addr}, nil
		}
		first, cancel := context.WithTimeout(ctx, lookupTimeout/2)
		defer cancel()
		found, err := cluster.LookupNetIP(first, "ip4", host+".")
		if err != nil && (isNotFound(err) || mayBeAbsent || !strings.Contains(host, ".")) {
			if found, err := node.LookupNetIP(ctx, "ip4", host); err == nil {
				return found, nil
			}
		}
		return found, err
	}
}

func isNotFound(err error) bool {
	failure, ok := errors.AsType[*net.DNSError](err)
	return ok && failure.IsNotFound
}
