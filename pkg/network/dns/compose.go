package dns

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/contract/corefile"
	"github.com/atollhq/atoll/pkg/network/resolvconf"
)

// base is what a Corefile is made of besides the additions.
type base struct {
	Listen     netip.Addr
	Domain     string
	Upstreams  []string
	Search     []string
	Host       HostSources
	Ranges     []netip.Prefix
	Hosts      []Host
	Forwarders []Forwarder
	// Clients may query; nil admits everyone who has a route to Listen.
	Clients []netip.Prefix
}

// parsed is an addition with the name under which problems are reported.
type parsed struct {
	corefile.Addition
	label string
}

// compose returns the Corefile for one port, in which cluster answers the cluster's names. Earlier additions win over
// later ones and all of them over base; notes say what has lost.
func (b base) compose(port int, cluster corefile.Directive, additions []parsed) (text string, notes []error) {
	var overrides []corefile.Directive
	var blocks []corefile.Block
	owners := map[string]string{}
	for _, a := range additions {
		overrides = append(overrides, a.Override...)
		for _, block := range a.Blocks {
			block.Zones = slices.DeleteFunc(slices.Clone(block.Zones), func(zone string) bool {
				if owner, taken := owners[zone]; taken {
					notes = append(notes, fmt.Errorf("DNS: zone %s of %s is not used, because %s has it", zone, a.label, owner))
					return true
				}
				owners[zone] = a.label
				return false
			})
			if len(block.Zones) > 0 {
				blocks = append(blocks, block)
			}
		}
		if len(a.Ignored) > 0 {
			notes = append(notes, fmt.Errorf("DNS: %s has no effect in %s", strings.Join(a.Ignored, ", "), a.label))
		}
	}
	var out strings.Builder
	main := corefile.Block{Zones: []string{"."}, Directives: b.mainBlock(cluster, overrides)}
	all := append([]corefile.Block{main}, blocks...)
	common := append(b.guards(), b.boundary(all))
	for _, block := range all {
		for _, zone := range block.Zones {
			fmt.Fprintf(&out, "%s:%d ", zone, port)
		}
		out.WriteString("{\n")
		for _, d := range slices.Concat(common, block.Directives) {
			out.WriteString(d.String())
		}
		out.WriteString("}\n")
	}
	return out.String(), append(notes, b.shadowed(blocks, owners)...)
}

// shadowed reports hosts and forwarders that no query reaches, because a server block takes their zone.
func (b base) shadowed(blocks []corefile.Block, owners map[string]string) (notes []error) {
	var names []string
	for _, h := range b.Hosts {
		names = append(names, h.Names...)
	}
	for _, f := range b.Forwarders {
		names = append(names, f.Zone)
	}
	for _, block := range blocks {
		for _, zone := range block.Zones {
			within := func(name string) bool { return strings.HasSuffix("."+canonical(name), "."+zone) }
			if i := slices.IndexFunc(names, within); i >= 0 {
				notes = append(notes, fmt.Errorf("DNS: %s of the SiteSettings is not used, because %s has zone %s",
					names[i], owners[zone], zone))
			}
		}
	}
	return notes
}

func canonical(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// guards keep a block away from the LAN. bind is not enough, since Linux accepts a packet for any of its addresses on
// any interface. The rule blocks outsiders instead of allowing clients: an allow would skip an addition's own rules.
func (b base) guards() []corefile.Directive {
	guards := []corefile.Directive{{Name: "bind", Args: []string{b.Listen.String()}}}
	if b.Clients == nil {
		return guards
	}
	rule := []string{"block", "net"}
	for _, p := range outside(netip.PrefixFrom(netip.IPv4Unspecified(), 0), b.Clients) {
		rule = append(rule, p.String())
	}
	return append(guards, corefile.Directive{Name: "acl", Args: []string{"."}, Body: [][]string{rule}})
}

// outside returns the fewest prefixes that cover the addresses of an IPv4 prefix that are in none of except.
func outside(p netip.Prefix, except []netip.Prefix) []netip.Prefix {
	if !slices.ContainsFunc(except, p.Overlaps) {
		return []netip.Prefix{p}
	}
	if slices.ContainsFunc(except, func(e netip.Prefix) bool { return e.Overlaps(p) && e.Bits() <= p.Bits() }) {
		return nil
	}
	upper := p.Addr().As4()
	upper[p.Bits()/8] |= 0x80 >> (p.Bits() % 8)
	return append(outside(netip.PrefixFrom(p.Addr(), p.Bits()+1), except),
		outside(netip.PrefixFrom(netip.AddrFrom4(upper), p.Bits()+1), except)...)
}

func (b base) mainBlock(cluster corefile.Directive, overrides []corefile.Directive) []corefile.Directive {
	all := []corefile.Directive{cluster}
	var forwards []corefile.Directive
	for _, d := range overrides {
		switch d.Name {
		case "forward":
			forwards = append(forwards, d)
		case "hosts":
			all = append(all, b.hosts(d))
		default:
			all = append(all, d)
		}
	}
	all = append(all, b.clustersetRules(overrides)...)
	defaults := []corefile.Directive{
		{Name: "errors"},
		{Name: "loadbalance"},
		{Name: "cache", Args: []string{"30"}, Body: [][]string{{"disable", "success", b.Domain}, {"disable", "denial", b.Domain}}},
	}
	if len(b.Hosts) > 0 {
		// Without a file the plugin would serve the node's /etc/hosts, loopback addresses included.
		defaults = append(defaults, b.hosts(corefile.Directive{Name: "hosts", Args: []string{"/dev/null"}, Body: [][]string{{"reload", "0"}}}))
	}
	for _, d := range defaults { // CoreDNS takes each of these once
		if !slices.ContainsFunc(overrides, func(o corefile.Directive) bool { return o.Name == d.Name }) {
			all = append(all, d)
		}
	}
	for _, f := range b.Forwarders {
		if len(f.Servers) > 0 {
			forwards = append(forwards, corefile.Directive{
				Name: "forward", Args: append([]string{f.Zone}, f.Servers...), Body: [][]string{{"max_concurrent", "1000"}},
			})
		}
	}
	if len(b.Upstreams) > 0 {
		forwards = append(forwards, b.hostForward())
	}
	// The first forward that matches gets the query, so longer zones must come first.
	slices.SortStableFunc(forwards, func(x, y corefile.Directive) int { return cmp.Compare(zoneLength(y), zoneLength(x)) })
	return append(all, forwards...)
}

// hostForward asks the servers in their order, as the C library does: only the first may know the LAN's names.
func (b base) hostForward() corefile.Directive {
	body := [][]string{{"max_concurrent", "1000"}, {"policy", "sequential"}, {"failover", "SERVFAIL", "REFUSED"}}
	if (resolvconf.File{Servers: b.Upstreams[:1]}).HasStub() {
		// Without the uplink a stub fails the health check, which asks for the root, and still answers for the LAN.
		body = append(body, []string{"max_fails", "0"})
	}
	return corefile.Directive{Name: "forward", Args: append([]string{"."}, b.Upstreams...), Body: body}
}

func zoneLength(forward corefile.Directive) int {
	if len(forward.Args) == 0 {
		return 0
	}
	return len(canonical(forward.Args[0]))
}

// hosts adds the site's hosts to a hosts directive of the main block, except for names that the directive has itself.
// It also adds fallthrough, without which the directive would answer for every name.
func (b base) hosts(d corefile.Directive) corefile.Directive {
	own := map[string]bool{}
	fallsThrough := false
	for _, line := range d.Body {
		fallsThrough = fallsThrough || line[0] == "fallthrough"
		for _, name := range line[1:] {
			own[canonical(name)] = true
		}
	}
	var lines [][]string
	for _, h := range b.Hosts {
		names := slices.DeleteFunc(slices.Clone(h.Names), func(name string) bool { return own[canonical(name)] })
		if len(names) > 0 {
			lines = append(lines, append([]string{h.IP}, names...))
		}
		if len(d.Args) > 1 { // the directive is limited to zones
			d.Args = slices.Concat(d.Args, names)
		}
	}
	if d.Body = append(lines, d.Body...); !fallsThrough {
		d.Body = append(d.Body, []string{"fallthrough"})
	}
	return d
}
