// Package clusterdns connects a node's DNS server to the site: it selects the upstream resolvers, converts the site's
// settings, and maintains the node's endpoint in the Service kube-dns.
package clusterdns

import (
	"log/slog"
	"net/netip"
	"os"
	"strings"

	"github.com/atollhq/atoll/internal/atomicfile"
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

// HostResolvConf returns the resolv.conf for names outside the cluster. configured is the value of --resolv-conf. Pods
// cannot reach a stub resolver on loopback, so systemd-resolved's list of upstream servers replaces such a file.
func HostResolvConf(configured string) string {
	if configured != "" {
		return configured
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

// PodResolvConf returns the file for pods with dnsPolicy Default. If the host has none, PodResolvConf writes an empty
// one at fallback, because the kubelet starts no pod without the file.
func PodResolvConf(configured, fallback string, log *slog.Logger) string {
	host := HostResolvConf(configured)
	if _, err := os.Stat(host); err == nil {
		return host
	}
	if _, err := atomicfile.WriteIfChanged(fallback, []byte("# this host has no resolv.conf\n"), 0o644); err != nil {
		log.Warn("cannot write an empty resolv.conf", "err", err)
	}
	return fallback
}
