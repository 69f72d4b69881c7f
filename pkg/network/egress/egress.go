// Package egress decides how a node reaches hosts outside its site: through which proxy, and trusting which extra CAs.
//
// A proxy in the node's environment wins over the site's. The site's own nodes, pods and Services never go through
// either. Go reads the proxy variables once per process, so clients whose proxy can change use a Policy instead.
package egress

import (
	"cmp"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpproxy"
)

// Route is the part of the site's settings that decides whether a connection succeeds. Proxy may hold credentials.
type Route struct {
	Proxy   string `json:"proxy,omitempty"`   // URL
	NoProxy string `json:"noProxy,omitempty"` // as in NO_PROXY
	CAs     string `json:"cas,omitempty"`     // PEM
}

// String leaves out the credentials.
func (r Route) String() string {
	if u, err := url.Parse(r.Proxy); err == nil && u.Host != "" {
		return "proxy " + u.Host
	}
	return "no proxy"
}

// Site is what belongs to the site itself.
type Site struct {
	Networks []netip.Prefix // pods, Services and the subnet of this node
	Nodes    []netip.Addr
	Domain   string
}

// noProxy lists only the nodes outside Networks, so that most changes of nodes leave the list as it is.
func (s Site) noProxy() string {
	entries := []string{".svc"}
	if s.Domain != "" {
		entries = append(entries, "."+s.Domain)
	}
	for _, network := range s.Networks {
		if network.IsValid() {
			entries = append(entries, network.Masked().String())
		}
	}
	for _, node := range s.Nodes {
		if !slices.ContainsFunc(s.Networks, func(p netip.Prefix) bool { return p.Contains(node) }) {
			entries = append(entries, node.String())
		}
	}
	return strings.Join(entries, ",")
}

// Policy is how a node connects at one moment.
type Policy struct {
	Environ []string // of the process as it was started
	Route   Route
	Site    Site
}

// FromEnvironment reports whether the node's environment names a proxy, which then wins over the Route's.
func (p Policy) FromEnvironment() bool {
	return lookup(p.Environ, "HTTP_PROXY") != "" || lookup(p.Environ, "HTTPS_PROXY") != ""
}

func (p Policy) config() httpproxy.Config {
	c := httpproxy.Config{
		HTTPProxy: lookup(p.Environ, "HTTP_PROXY"), HTTPSProxy: lookup(p.Environ, "HTTPS_PROXY"),
		NoProxy: join(lookup(p.Environ, "NO_PROXY"), p.Site.noProxy()),
	}
	if !p.FromEnvironment() {
		c.HTTPProxy, c.HTTPSProxy, c.NoProxy = p.Route.Proxy, p.Route.Proxy, join(c.NoProxy, p.Route.NoProxy)
	}
	return c
}

// Proxy has the contract of http.Transport.Proxy.
func (p Policy) Proxy(r *http.Request) (*url.URL, error) {
	c := p.config()
	return c.ProxyFunc()(r.URL)
}

// ChildEnviron returns Environ with the proxy variables of this Policy. Without a proxy it is Environ.
func (p Policy) ChildEnviron() []string {
	c := p.config()
	if c.HTTPProxy == "" && c.HTTPSProxy == "" {
		return slices.Clone(p.Environ)
	}
	environ := slices.DeleteFunc(slices.Clone(p.Environ), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.Contains([]string{"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"}, strings.ToUpper(name))
	})
	return append(environ, "HTTP_PROXY="+c.HTTPProxy, "HTTPS_PROXY="+c.HTTPSProxy, "NO_PROXY="+c.NoProxy)
}

// KubernetesNoProxy returns the NO_PROXY for Kubernetes' own components, which read it once. They reach nodes and pods
// by addresses that are unknown at that time, so every IP address is exempt. A webhook or an OIDC issuer that is named
// by a host outside the cluster still goes through the environment's proxy.
func KubernetesNoProxy(environ []string, domain string) string {
	return join(lookup(environ, "NO_PROXY"), Site{Domain: domain}.noProxy(), "0.0.0.0/0,::/0")
}

// lookup prefers the upper-case name, as Go does.
func lookup(environ []string, name string) string {
	value := func(name string) string {
		for _, entry := range environ {
			if value, ok := strings.CutPrefix(entry, name+"="); ok {
				return value
			}
		}
		return ""
	}
	return cmp.Or(value(name), value(strings.ToLower(name)))
}

func join(lists ...string) string {
	return strings.Join(slices.DeleteFunc(lists, func(list string) bool { return list == "" }), ",")
}
