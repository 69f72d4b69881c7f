// Package clusterdns connects a node's DNS server to the site: it selects the upstream resolvers, converts the site's
// settings, and maintains the node's endpoint in the Service kube-dns.
package clusterdns

import (
	"net/netip"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/network/dns"
)

// Site converts the site's settings for the DNS server. resolvConf is the value of --resolv-conf.
func Site(d settings.Document, clusterCIDR netip.Prefix, resolvConf string) dns.Site {
	site := dns.Site{ConfigMap: d.CoreDNS, Clients: []netip.Prefix{clusterCIDR}}
	for _, addr := range d.Nodes {
		site.Clients = append(site.Clients, netip.PrefixFrom(addr, addr.BitLen()))
	}
	for _, h := range d.Accepted.Spec.DNS.Hosts {
		site.Hosts = append(site.Hosts, dns.Host{IP: h.IP, Names: h.Hostnames})
	}
	for _, f := range d.Accepted.Spec.DNS.Forwarders {
		if f.Zone != "." || resolvConf == "" { // --resolv-conf wins
			site.Forwarders = append(site.Forwarders, dns.Forwarder(f))
		}
	}
	return site
}
