package networks

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/lan"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/drops"
)

const (
	droppedSet = "dropped"
	vxlanPort  = 8472
	// vxlanID tells flannel's tunnel from others of the host: the port is Linux's default.
	vxlanID = 1
)

// guard keeps the LAN from the addresses of pods and Services. It goes by the destination that the client has asked
// for, so whatever is published at an address of the node passes without being listed.
type guard struct {
	inside []netip.Prefix // the pod range and the Service range
	hosts  []netip.Prefix // the nodes, and spec.routeToPodsFrom
	pods   []netip.Prefix // the nodes' pod ranges
	// uplink is the node IP's interface, if that is named like a guest's, as br-lan is.
	uplink string
}

// guardOf returns nil while some node's packets could not be told from a stranger's: before this node is registered,
// and while a node that serves has not listed its addresses. A node need not send from its node IP.
func (f *Filter) guardOf(nodes []*corev1.Node, admitted []netip.Prefix, links []link) *guard {
	if !slices.ContainsFunc(nodes, func(n *corev1.Node) bool { return n.Name == f.cfg.NodeName }) {
		return nil
	}
	g := &guard{inside: []netip.Prefix{f.cfg.PodRange, f.cfg.ServiceRange}, hosts: admitted}
	g.hosts = append(g.hosts, single(f.cfg.NodeIP))
	for _, node := range nodes {
		if isReady(node) && node.Annotations[lan.AddressesAnnotation] == "" {
			return nil
		}
		for _, a := range lan.Addresses(node) {
			g.hosts = append(g.hosts, single(a.Addr()))
		}
		if pods, err := lan.ParseSubnet(node.Spec.PodCIDR); err == nil {
			g.pods = append(g.pods, pods)
		}
	}
	for _, l := range links {
		if l.isGuest() && l.has(f.cfg.NodeIP) {
			g.uplink = l.name
		}
	}
	return g
}

func single(addr netip.Addr) netip.Prefix { return netip.PrefixFrom(addr, addr.BitLen()) }

func isReady(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

// ownAddresses is the value of lan.AddressesAnnotation. Every server lists the virtual IPs, so a failover changes nothing.
func (f *Filter) ownAddresses(links []link) string {
	all := []string{single(f.cfg.NodeIP).String()}
	for _, l := range links {
		for _, a := range l.addrs {
			if !l.isGuest() || l.has(f.cfg.NodeIP) {
				all = append(all, a.String())
			}
		}
	}
	if f.cfg.Server {
		for _, addr := range f.cfg.VirtualIPs() {
			all = append(all, single(addr).String())
		}
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(all))), ",")
}

// rules are for the input and the forward hook. A connection that is open stays, and a related one passes.
func (g *guard) rules() (rules []string) {
	outside := []string{`iifname != "lo" iifname != "flannel.1" iifname != "flannel-wg"`}
	for _, prefix := range guestLinks() {
		outside[0] += fmt.Sprintf(` iifname != "%s*"`, prefix)
	}
	if g.uplink != "" {
		outside = append(outside, fmt.Sprintf("iifname %q", g.uplink))
	}
	for _, from := range outside {
		match := fmt.Sprintf("ct state new ct original ip daddr %s %s ip saddr != %s", subnets(g.inside), from, subnets(g.hosts, g.pods))
		for _, protocol := range []string{"tcp", "udp"} {
			rules = append(rules, fmt.Sprintf("%s meta l4proto %s update @%s { ip saddr . ct original ip daddr . meta l4proto . ct original proto-dst }",
				match, protocol, droppedSet))
		}
		rules = append(rules, match+" counter drop")
	}
	return rules
}

// tunnelRules are for the input hook. They shut out pods too, which could otherwise send under another's address.
func (g *guard) tunnelRules() []string {
	match := fmt.Sprintf("udp dport %d @th,96,24 %d ip saddr != %s", vxlanPort, vxlanID, subnets(g.hosts))
	return []string{fmt.Sprintf("%s update @%s { ip saddr . ip daddr . meta l4proto . udp dport }", match, droppedSet), match + " counter drop"}
}

// passes reports whether a flow that was dropped would pass now, as that of a node that had only just joined.
func (g *guard) passes(f drops.Flow) bool {
	return g == nil || slices.ContainsFunc(slices.Concat(g.hosts, g.pods), func(p netip.Prefix) bool { return p.Contains(f.From) })
}

// subnets leaves out each prefix that lies in another, because nft refuses a set whose elements overlap.
func subnets(lists ...[]netip.Prefix) string {
	var all []string
	var last netip.Prefix
	for _, p := range slices.SortedFunc(slices.Values(slices.Concat(lists...)), func(a, b netip.Prefix) int {
		return cmp.Or(a.Masked().Addr().Compare(b.Masked().Addr()), a.Bits()-b.Bits())
	}) {
		if p.Addr().Is4() && !last.Overlaps(p) {
			all, last = append(all, p.Masked().String()), p
		}
	}
	return set(all)
}

// droppedNote returns nil if there are no flows.
func droppedNote(flows []drops.Flow) error {
	if len(flows) == 0 {
		return nil
	}
	var from, to []string
	for _, f := range flows {
		from, to = append(from, f.From.String()), append(to, f.To.String())
	}
	slices.Sort(from)
	return remedy.Wrap(fmt.Errorf("dropped connections from %s to the unpublished %s", prose.Some(slices.Compact(from), 2), prose.Some(slices.Compact(to), 2)),
		"publish the Service, or list the client in spec.routeToPodsFrom of the SiteSettings")
}
