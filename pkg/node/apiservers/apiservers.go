// Package apiservers orders the URLs of a site's API servers, for a node's API proxy and for agents.
package apiservers

import (
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// HostPorts converts URLs to host:port and drops invalid ones.
func HostPorts(urls []string) []string {
	var out []string
	for _, u := range urls {
		if parsed, err := url.Parse(u); err == nil && parsed.Host != "" {
			if parsed.Port() == "" {
				parsed.Host = net.JoinHostPort(parsed.Hostname(), "443")
			}
			out = append(out, parsed.Host)
		}
	}
	return out
}

// LocalFirst returns the list for a server's own proxy, and may modify servers. URLs with one of the server's own
// addresses are dropped, because they would lead the proxy back to itself.
func LocalFirst(loopback string, own []netip.Addr, servers []string) []string {
	return append([]string{loopback}, slices.DeleteFunc(servers, func(u string) bool {
		return slices.ContainsFunc(own, func(a netip.Addr) bool { return strings.HasPrefix(u, "https://"+net.JoinHostPort(a.String(), "")) })
	})...)
}

// ForAgents returns the list that the server at self gives to agents. The virtual IP, if any, comes last: the servers
// share the load, and the virtual IP still answers after all their addresses have changed.
func ForAgents(self string, servers []string, virtual string) []string {
	urls := []string{self}
	for _, u := range servers {
		if !slices.Contains(urls, u) {
			urls = append(urls, u)
		}
	}
	if virtual != "" {
		urls = append(urls, virtual)
	}
	return urls
}
