package servicelb

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
)

// Reasons for Services that name a further network. They differ from those of the main LAN, so that a Service which
// changes its network brings no claim to a port along.
const (
	OnNetwork      = "OnNetwork"
	NoInterface    = "NoInterface"
	NetworkRefused = "NetworkRefused"
)

// serverLabel marks the nodes that can hold a virtual IP.
const serverLabel = "node-role.kubernetes.io/control-plane"

// OwnsNetworkPorts reports whether a Service has been given its ports at a virtual IP of a further network.
func OwnsNetworkPorts(svc *corev1.Service) bool {
	c := meta.FindStatusCondition(svc.Status.Conditions, Condition)
	return c != nil && (c.Reason == OnNetwork || c.Reason == NoInterface)
}

// assignNetworks decides for the Services that name a further network. Each virtual IP has its own ports, and none is
// reserved, because the node itself does not answer there.
func assignNetworks(services []*corev1.Service, nodes []*corev1.Node, networks settings.Networks, teams owner.Teams) map[Key]Decision {
	type addressPort struct {
		addr netip.Addr
		claim
	}
	out, owners := map[Key]Decision{}, map[addressPort]Key{}
services:
	for _, svc := range onNetworksInOrder(services, networks, teams) {
		key := Key{svc.Namespace, svc.Name}
		network, addr, err := networks.Place(svc)
		if err != nil {
			out[key] = Decision{Reason: NetworkRefused, Message: fmt.Sprintf("%v; %s", err, remedy.Of(err))}
			continue
		}
		for _, p := range svc.Spec.Ports {
			if holder, taken := owners[addressPort{addr, claim{protocol(p), p.Port}}]; taken {
				out[key] = Decision{Reason: PortTaken, Message: fmt.Sprintf("port %d/%s at %s is held by service %s; give one of "+
					"the two another port, or another virtual IP as its loadBalancerIP", p.Port, protocol(p), addr, holder)}
				continue services
			}
		}
		for _, p := range svc.Spec.Ports {
			owners[addressPort{addr, claim{protocol(p), p.Port}}] = key
		}
		out[key] = Decision{Reason: NoInterface, Message: fmt.Sprintf("no server has a working interface in network %s; "+
			"check the servers' cables, and give each an address in %s", network.Name, network.Subnet)}
		if servesNetwork(nodes, network) {
			out[key] = Decision{Addresses: []netip.Addr{addr}, Reason: OnNetwork, Message: "the service is published on network " + network.Name}
		}
	}
	return out
}

// onNetworksInOrder puts those first that have their address already, so that no Service loses a port to an older one
// that moves there. Teams choose after the platform. A Service of another load balancer is left to that one.
func onNetworksInOrder(services []*corev1.Service, networks settings.Networks, teams owner.Teams) []*corev1.Service {
	var out []*corev1.Service
	waits := map[*corev1.Service]int{}
	for _, svc := range services {
		if !settings.WantsNetwork(svc) || svc.DeletionTimestamp != nil || (svc.Spec.Type == corev1.ServiceTypeLoadBalancer && !Ours(svc)) {
			continue
		}
		out = append(out, svc)
		_, addr, _ := networks.Place(svc)
		elsewhere := slices.ContainsFunc(svc.Status.LoadBalancer.Ingress, func(i corev1.LoadBalancerIngress) bool { return i.IP != addr.String() })
		if !OwnsNetworkPorts(svc) || elsewhere {
			waits[svc] = 1
		}
	}
	slices.SortFunc(out, func(a, b *corev1.Service) int {
		return cmp.Or(teams.Compare(a, b), cmp.Compare(waits[a], waits[b]), a.CreationTimestamp.Compare(b.CreationTimestamp.Time),
			cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	return out
}

// servesNetwork trusts the labels of all servers while none is Ready, as usable does.
func servesNetwork(nodes []*corev1.Node, network settings.Network) bool {
	servers := slices.DeleteFunc(slices.Clone(nodes), func(n *corev1.Node) bool { return n.Labels[serverLabel] == "" })
	anyReady := slices.ContainsFunc(servers, isReady)
	return slices.ContainsFunc(servers, func(n *corev1.Node) bool { return network.AttachedTo(n) && (isReady(n) || !anyReady) })
}
