package networks

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"sigs.k8s.io/knftables"

	"github.com/atollhq/atoll/pkg/network/drops"
)

const (
	// TableName is the table of family inet that this package owns.
	TableName = "atoll-networks"
	// podLink matches the node's end of a pod's link.
	podLink = `"veth*"`
	// proxyUser runs the ingress proxy.
	proxyUser = 65534
)

// guestLinks lead to pods, containers and virtual machines of this host. Their runtimes need forwarding, and none of
// them is a LAN.
func guestLinks() []string {
	return []string{"veth", "cni", "docker", "br-", "podman", "virbr", "lxc", "lxd"}
}

// policy is everything that the table depends on.
type policy struct {
	networks []network
	// noTransit stops what atoll's ip_forward would otherwise allow between the node's other interfaces.
	noTransit bool
	podRange  netip.Prefix
	bridges   []string
	guard     *guard // nil leaves pods and cluster IPs open
}

// network is a further LAN as one node has it.
type network struct {
	subnet   netip.Prefix
	links    []string
	services []string // as "address . protocol . port"
	pods     []string // the addresses of this node's pods in the listed namespaces
}

type chain struct {
	hook     knftables.BaseChainHook // also its name
	priority knftables.BaseChainPriority
	rules    []string
}

// chains returns nil if there is nothing to enforce.
//
// Each network is matched by subnet as well as by interface. The subnet covers the time before the node has seen the
// interface, and a way round through the main LAN's router. The interface covers other source addresses, and IPv6.
func (p policy) chains() []chain {
	if len(p.networks) == 0 {
		return slices.DeleteFunc([]chain{
			{knftables.InputHook, knftables.FilterPriority, p.inputRules()},
			{knftables.ForwardHook, knftables.FilterPriority, p.forwardRules()},
		}, func(c chain) bool { return len(c.rules) == 0 })
	}
	// Not "established": a connection from before the network was declared must end.
	replies := []string{"ct direction reply accept", "ct state related accept"}
	local := append(slices.Clone(replies), `iifname "lo" accept`)
	// Before kube-proxy translates the destination, and after connection tracking.
	pre := chain{knftables.PreroutingHook, knftables.ManglePriority, slices.Clone(local)}
	input := chain{knftables.InputHook, knftables.FilterPriority, slices.Clone(local)}
	output := chain{knftables.OutputHook, knftables.FilterPriority, slices.Clone(replies)}
	forward := chain{knftables.ForwardHook, knftables.FilterPriority, slices.Clone(replies)}
	// What arrives from any network is settled first, so that no network's rule for pods admits another's packets.
	for _, n := range p.networks {
		for _, link := range n.links {
			from := fmt.Sprintf("iifname %q ", link)
			dhcp := from + "meta nfproto ipv4 udp sport 67 udp dport 68 accept"
			if len(n.services) > 0 { // a reply to a routed client would leave by the main LAN
				pre.add("%sip saddr %s ip daddr . meta l4proto . th dport %s accept", from, n.subnet, set(n.services))
			}
			pre.rules = append(pre.rules, dhcp, from+"counter drop")
			// Without kube-proxy's translation, a published port would lead to the node's own listener.
			input.rules = append(input.rules, dhcp, from+"ct status dnat accept", from+"counter drop")
			forward.add("%sct status ! dnat counter drop", from)
		}
		pre.add("ip saddr %s counter drop", n.subnet)
	}
	for _, n := range p.networks {
		listed := fmt.Sprintf("iifname %s ip saddr %s", podLink, set(n.pods))
		if len(n.pods) > 0 {
			pre.add("%s ip daddr %s accept", listed, n.subnet)
		}
		pre.add("ip daddr %s counter drop", n.subnet)
		for _, link := range n.links {
			if len(n.pods) > 0 {
				forward.add("%s oifname %q accept", listed, link)
			}
			forward.add("oifname %q counter drop", link)
		}
		forward.add("ip daddr %s counter drop", n.subnet)
		// An Ingress of any namespace can name any address as its backend.
		output.add("meta skuid %d ip daddr %s counter drop", proxyUser, n.subnet)
	}
	input.rules, forward.rules = append(input.rules, p.inputRules()...), append(forward.rules, p.forwardRules()...)
	return []chain{pre, input, output, forward}
}

// inputRules and forwardRules add no chain of their own: 0.6 empties the hooks' chains, and would leave any other.
func (p policy) inputRules() []string {
	if p.guard == nil {
		return nil
	}
	return append(p.guard.tunnelRules(), p.guard.rules()...)
}

func (p policy) forwardRules() (rules []string) {
	if p.guard != nil {
		for _, bridge := range p.bridges { // what is only switched may be another cluster's, with the same ranges
			rules = append(rules, fmt.Sprintf("iifname %q oifname %q ct status ! dnat accept", bridge, bridge))
		}
		rules = append(rules, p.guard.rules()...)
	}
	return append(rules, p.transitRules()...)
}

func (p policy) transitRules() []string {
	if !p.noTransit {
		return nil
	}
	rules := []string{"meta nfproto != ipv4 accept", fmt.Sprintf("ip daddr %s accept", p.podRange.Masked()), "ct status dnat accept"}
	for _, prefix := range guestLinks() {
		rules = append(rules, fmt.Sprintf(`iifname "%s*" accept`, prefix), fmt.Sprintf(`oifname "%s*" accept`, prefix))
	}
	for _, bridge := range p.bridges { // br_netfilter shows this chain the frames that a bridge only switches
		rules = append(rules, fmt.Sprintf("iifname %q oifname %q accept", bridge, bridge))
	}
	return append(rules, "counter drop")
}

func (c *chain) add(format string, args ...any) {
	c.rules = append(c.rules, fmt.Sprintf(format, args...))
}

func set(elements []string) string {
	return "{ " + strings.Join(slices.Compact(slices.Sorted(slices.Values(elements))), ", ") + " }"
}

// fingerprint is the comment of every rule, by which a later check recognises the table.
func fingerprint(chains []chain) string {
	return fmt.Sprintf("atoll %.8x", sha256.Sum256(fmt.Append(nil, chains)))
}

// replace fills a transaction that leaves no moment without rules. Hooks stay while they are needed, because a hook
// that is deleted and added is absent for a moment.
func replace(tx *knftables.Transaction, chains []chain) {
	tx.Add(&knftables.Table{Comment: new("keeps the node's networks apart, made by atoll")})
	if len(chains) == 0 {
		tx.Delete(&knftables.Table{})
		return
	}
	for _, hook := range []knftables.BaseChainHook{knftables.PreroutingHook, knftables.InputHook, knftables.OutputHook} {
		if !slices.ContainsFunc(chains, func(c chain) bool { return c.hook == hook }) {
			tx.Add(&knftables.Chain{Name: string(hook)}) // so that there is one to delete
			tx.Flush(&knftables.Chain{Name: string(hook)})
			tx.Delete(&knftables.Chain{Name: string(hook)})
		}
	}
	tx.Add(drops.Set(droppedSet))
	comment := fingerprint(chains)
	for _, c := range chains {
		name := string(c.hook)
		tx.Add(&knftables.Chain{Name: name, Type: new(knftables.FilterType), Hook: &c.hook, Priority: &c.priority})
		tx.Flush(&knftables.Chain{Name: name})
		for _, rule := range c.rules {
			tx.Add(&knftables.Rule{Chain: name, Rule: rule, Comment: &comment})
		}
	}
}
