package policy

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/internal/contract/lan"
	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/drops"
)

// Site is what a team's policy cannot say about the place where it applies.
type Site struct {
	PodRange, ServiceRange netip.Prefix
	// Addresses are those of the nodes, with their subnets, and the virtual IPs.
	Addresses []netip.Prefix
	// Ports are the API's and the published ones, at those addresses.
	Ports    []PortRange
	Networks settings.Networks
}

// with adds what the cluster's objects say. A LoadBalancer's ports are not among them: every node translates those.
func (s Site) with(nodes []*corev1.Node, services []*corev1.Service, pods []*corev1.Pod) Site {
	s.Ports = slices.Clone(s.Ports)
	publish := func(protocol corev1.Protocol, port int32) {
		if port != 0 {
			s.Ports = append(s.Ports, PortRange{cmp.Or(protocol, corev1.ProtocolTCP), uint16(port), uint16(port)})
		}
	}
	for _, node := range nodes {
		s.Addresses = append(s.Addresses, lan.Addresses(node)...)
		for _, port := range annotation.ParsePorts(node.Annotations) {
			publish(corev1.ProtocolTCP, int32(port))
		}
	}
	for _, service := range services {
		for _, p := range service.Spec.Ports {
			publish(p.Protocol, p.NodePort)
		}
	}
	for _, pod := range pods {
		for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
			for _, p := range c.Ports {
				publish(p.Protocol, p.HostPort)
			}
		}
	}
	return s
}

// isTeams reports whether p is the policy that a fleet puts into each namespace of a team.
func isTeams(p *networkingv1.NetworkPolicy) bool { return p.Name == owner.QuotaName }

// leadsOutside recognises the rule of a team's policy for all addresses outside the pod network.
func leadsOutside(r networkingv1.NetworkPolicyEgressRule) bool {
	return slices.ContainsFunc(r.To, func(p networkingv1.NetworkPolicyPeer) bool { return p.IPBlock != nil && p.IPBlock.CIDR == "0.0.0.0/0" })
}

// notInternet includes the carriers' range, which VPNs use too, and the link-local one with a cloud's metadata service.
func notInternet() (all []netip.Prefix) {
	for text := range strings.FieldsSeq("10.0.0.0/8 100.64.0.0/10 169.254.0.0/16 172.16.0.0/12 192.168.0.0/16 224.0.0.0/3") {
		all = append(all, netip.MustParsePrefix(text))
	}
	return all
}

// outside takes the place of the rule that leadsOutside. It allows the internet, DNS, the API, what is published, the
// further networks of the namespace, and the team's targets.
func (c *computation) outside(p *networkingv1.NetworkPolicy) {
	site, key := c.node.Site, PolicyKey{p.Namespace, p.Name, Out}
	if c.rules.Teams == nil {
		c.rules.Teams, c.rules.PodRange = map[string]string{}, site.PodRange
	}
	c.rules.Teams[p.Namespace] = cmp.Or(c.namespaces[p.Namespace][owner.TeamLabel], p.Namespace)
	allow := func(blocks []Range, ports ...PortRange) {
		blocks = merged(without(blocks, rangeOf(site.PodRange)))
		c.allow(key, Allow{Blocks: blocks, AnyPort: len(ports) == 0, Ports: mergedPorts(ports)})
	}
	both := func(port uint16) []PortRange {
		return []PortRange{{corev1.ProtocolTCP, port, port}, {corev1.ProtocolUDP, port, port}}
	}
	everything := []Range{rangeOf(netip.PrefixFrom(netip.IPv4Unspecified(), 0))}
	internet := everything
	for _, closed := range slices.Concat(notInternet(), site.Addresses) {
		internet = without(internet, rangeOf(closed))
	}
	allow(internet)
	allow(everything, both(53)...) // a pod may have the host's resolvers
	var nodes []Range
	for _, a := range site.Addresses {
		nodes = append(nodes, Range{a.Addr(), a.Addr()})
	}
	if len(site.Ports) > 0 {
		allow(nodes, slices.Clone(site.Ports)...)
	}
	// By the Service, since a server may have no Node, or one with its former address.
	c.allow(key, Allow{Builtins: []Endpoint{{site.ServiceRange.Masked().Addr().Next(), corev1.ProtocolTCP, 443}}})
	c.rules.Policies[key] = append(c.rules.Policies[key], Allow{TranslatedOutside: site.ServiceRange.Masked()})
	for _, n := range site.Networks {
		if slices.Contains(n.Namespaces, p.Namespace) && n.Prefix().IsValid() {
			allow([]Range{rangeOf(n.Prefix())})
		}
	}
	for text := range strings.FieldsSeq(p.Annotations[lan.TeamAnnotation]) {
		switch t, err := lan.ParseTarget(text); {
		case err != nil:
			c.problem(p, err)
		case t.Port == 0:
			allow([]Range{rangeOf(t.Subnet)})
		default:
			allow([]Range{rangeOf(t.Subnet)}, both(t.Port)...)
		}
	}
}

// noLinkLocal closes the one way from a pod to its node that has no address of the pod network.
const noLinkLocal = `iifname "veth*" ip6 saddr fe80::/64 meta l4proto { tcp, udp } counter drop`

// droppedSet is one for each namespace, so that one team cannot crowd out another's drops.
func droppedSet(namespace string) string { return "dropped/" + namespace }

// record returns the rule that notes what a team's pod may not reach. No setting opens pods or multicast groups.
func (s *Ruleset) record(r Rules, namespace string) string {
	s.Sets[droppedSet(namespace)] = Set{Type: drops.KeyType, Drops: true}
	return fmt.Sprintf("meta l4proto { tcp, udp } ip daddr != %s ip daddr != 224.0.0.0/3 update @%s { ip saddr . ip daddr . meta l4proto . th dport }",
		r.PodRange.Masked(), droppedSet(namespace))
}

// passes reports whether a flow that was dropped would pass now. Its pod may have a successor with another address.
func (r Rules) passes(namespace string, dropped drops.Flow) bool {
	f := Flow{Dst: dropped.To.Addr(), Protocol: corev1.ProtocolTCP, Port: dropped.To.Port()}
	if f.AskedAddr = f.Dst; dropped.UDP {
		f.Protocol = corev1.ProtocolUDP
	}
	if iso := r.Egress[dropped.From]; iso.Pod.Namespace == namespace {
		return r.anyAllows(iso, f)
	}
	for _, iso := range r.Egress {
		if iso.Pod.Namespace == namespace && r.anyAllows(iso, f) {
			return true
		}
	}
	return false
}

// teamDrops is what this node has dropped of the teams' connections. The zero value is ready.
type teamDrops struct {
	logs  map[string]drops.Log // by namespace
	teams map[string]string    // by namespace; it outlasts the pods, such as a Job's
}

// update reads the sets of the rules in force, and returns a note for each namespace.
func (d *teamDrops) update(r Rules, now time.Time) (notes []error, err error) {
	if d.logs == nil {
		d.logs, d.teams = map[string]drops.Log{}, map[string]string{}
	}
	maps.Copy(d.teams, r.Teams)
	for _, namespace := range slices.Sorted(maps.Keys(d.teams)) {
		var flows []drops.Flow
		if r.Teams[namespace] != "" {
			var failed error
			flows, failed = drops.Read(TableName, droppedSet(namespace))
			err = cmp.Or(err, failed)
		}
		log := drops.Log{}
		maps.Copy(log, d.logs[namespace])
		log.Update(flows, now, func(f drops.Flow) bool { return r.passes(namespace, f) })
		if d.logs[namespace] = log; len(log) == 0 {
			delete(d.logs, namespace)
			delete(d.teams, namespace)
			continue
		}
		var to []string
		for _, f := range log.Flows() {
			to = append(to, f.To.String())
		}
		notes = append(notes, remedy.Wrap(fmt.Errorf("dropped connections from namespace %s to %s", namespace, prose.Some(slices.Compact(to), 3)),
			"list what the team needs in teams.%s.lan of fleet.yaml", d.teams[namespace]))
	}
	return notes, err
}
