package controller

import (
	"cmp"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// cluster is an indexed snapshot of the cached objects.
type cluster struct {
	services map[types.NamespacedName]*corev1.Service
	slices   map[types.NamespacedName][]*discoveryv1.EndpointSlice // by Service
	nodes    []*corev1.Node                                        // by name

	reserved     map[uint16]string
	servicePorts map[uint16]string            // the Service whose rules catch a port before the proxy can
	podPorts     map[uint16]map[string]string // by port and node: the pod that has it as a host port

	teams owner.Teams
	// teamPorts adds to servicePorts for a frontend of teams: the ports that teams' Services hold, and those that the
	// platform's Services wait for.
	teamPorts map[uint16]string
}

func newCluster(cfg Config, teams owner.Teams, services []*corev1.Service, nodes []*corev1.Node, pods []*corev1.Pod, endpoints []*discoveryv1.EndpointSlice) *cluster {
	c := &cluster{
		services: map[types.NamespacedName]*corev1.Service{}, slices: map[types.NamespacedName][]*discoveryv1.EndpointSlice{},
		nodes:    slices.SortedFunc(slices.Values(nodes), func(a, b *corev1.Node) int { return cmp.Compare(a.Name, b.Name) }),
		reserved: cfg.Reserved, servicePorts: map[uint16]string{}, podPorts: map[uint16]map[string]string{},
		teams: teams, teamPorts: map[uint16]string{},
	}
	for _, slice := range endpoints {
		name := types.NamespacedName{Namespace: slice.Namespace, Name: slice.Labels[discoveryv1.LabelServiceName]}
		c.slices[name] = append(c.slices[name], slice)
	}
	own := c.addresses()
	for _, service := range services {
		name := types.NamespacedName{Namespace: service.Namespace, Name: service.Name}
		c.services[name] = service
		onNodes := cfg.HoldsPorts(service) || hasAddressOf(service, own)
		ports := c.servicePorts
		switch ofTeam := teams.Own(service); {
		case ofTeam && cfg.HoldsPorts(service): // another load balancer would not take the port back
			ports = c.teamPorts
		case !ofTeam && !onNodes && cfg.AwaitsPorts != nil && cfg.AwaitsPorts(service):
			ports, onNodes = c.teamPorts, true
		}
		for _, p := range service.Spec.Ports {
			if isTCP(p.Protocol) && onNodes {
				keepFirst(ports, uint16(p.Port), "Service "+name.String())
			}
			if isTCP(p.Protocol) && p.NodePort != 0 {
				keepFirst(c.servicePorts, uint16(p.NodePort), "Service "+name.String())
			}
		}
	}
	for _, pod := range pods {
		for _, port := range hostPorts(pod) {
			if c.podPorts[port] == nil {
				c.podPorts[port] = map[string]string{}
			}
			keepFirst(c.podPorts[port], pod.Spec.NodeName, "pod "+pod.Namespace+"/"+pod.Name)
		}
	}
	return c
}

// keepFirst keeps the alphabetically first name, so that messages do not depend on the order of a cache.
func keepFirst[K comparable](names map[K]string, key K, name string) {
	names[key] = min(cmp.Or(names[key], name), name)
}

func isTCP(protocol corev1.Protocol) bool { return protocol == "" || protocol == corev1.ProtocolTCP }

// hasAddressOf finds Services that are reached at a node's address through externalIPs or another load balancer.
func hasAddressOf(service *corev1.Service, own []netip.Addr) bool {
	return slices.ContainsFunc(own, func(addr netip.Addr) bool {
		return slices.Contains(service.Spec.ExternalIPs, addr.String()) ||
			slices.ContainsFunc(service.Status.LoadBalancer.Ingress, func(i corev1.LoadBalancerIngress) bool { return i.IP == addr.String() })
	})
}

// hostPorts returns the TCP ports that a pod takes on its node. The API server lists those of a hostNetwork pod as such.
func hostPorts(pod *corev1.Pod) (ports []uint16) {
	if pod.Spec.NodeName == "" || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
		return nil
	}
	for i := range pod.Spec.Containers {
		for _, p := range pod.Spec.Containers[i].Ports {
			if p.HostPort != 0 && isTCP(p.Protocol) {
				ports = append(ports, uint16(p.HostPort))
			}
		}
	}
	return ports
}

// PortUser implements that method of source.Resolver.
func (c *cluster) PortUser(port uint16, withTeams bool) string {
	var first string
	for _, pod := range c.podPorts[port] {
		first = min(cmp.Or(first, pod), pod)
	}
	return cmp.Or(c.serviceOn(port, withTeams), first)
}

func (c *cluster) serviceOn(port uint16, withTeams bool) string {
	if withTeams {
		return cmp.Or(c.servicePorts[port], c.teamPorts[port])
	}
	return c.servicePorts[port]
}

// Teams implements that method of source.Resolver.
func (c *cluster) Teams() owner.Teams { return c.teams }

// Service implements that method of source.Resolver.
func (c *cluster) Service(name types.NamespacedName) *corev1.Service { return c.services[name] }

// addresses returns all addresses of all nodes.
func (c *cluster) addresses() (all []netip.Addr) {
	for _, node := range c.nodes {
		all = slices.Concat(all, addressesOf(node, corev1.NodeInternalIP), addressesOf(node, corev1.NodeExternalIP))
	}
	return all
}

// serving returns the nodes that serve on all the ports. It omits nodes that are not Ready, unless none is.
func (c *cluster) serving(ports []uint16) (nodes []*corev1.Node) {
	anyReady := slices.ContainsFunc(c.nodes, peers.Ready)
	for _, node := range c.nodes {
		open := annotation.ParsePorts(node.Annotations)
		if (peers.Ready(node) || !anyReady) && !slices.ContainsFunc(ports, func(port uint16) bool { return !slices.Contains(open, port) }) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func addressesOf(node *corev1.Node, kind corev1.NodeAddressType) (addresses []netip.Addr) {
	for _, a := range node.Status.Addresses {
		if addr, err := netip.ParseAddr(a.Address); err == nil && a.Type == kind && addr.Is4() {
			addresses = append(addresses, addr)
		}
	}
	return addresses
}

// excluded reports whether a node's address stays out of status, as it does for LoadBalancer Services.
func excluded(node *corev1.Node) bool {
	_, labelled := node.Labels[corev1.LabelNodeExcludeBalancers]
	return labelled
}
