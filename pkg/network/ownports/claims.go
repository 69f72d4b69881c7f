package ownports

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/ports"
	"github.com/atollhq/atoll/pkg/node/registration"
)

// site is what the claims of apps are compared with.
type site struct {
	cfg        config.Config
	reserved   []ports.Reservation
	nodes      []*corev1.Node
	virtualIPs []netip.Addr
}

// check returns an error if a node needs a port at an address. The zero address stands for that of each of the nodes.
func (s site) check(protocol corev1.Protocol, addr netip.Addr, port int32, nodes []*corev1.Node) error {
	protocol = cmp.Or(protocol, corev1.ProtocolTCP)
	for _, r := range s.reserved {
		if r.Number == int(port) && strings.EqualFold(r.Protocol, string(protocol)) && s.boundAt(r, addr, nodes) {
			return fmt.Errorf("port %d/%s is used by %s on the nodes", port, protocol, r.UsedBy)
		}
	}
	return nil
}

func (s site) boundAt(r ports.Reservation, addr netip.Addr, nodes []*corev1.Node) bool {
	switch {
	case r.Address == ports.Loopback:
		return addr == loopback()
	case r.Address == ports.PodNetwork:
		return s.cfg.ClusterCIDR.Contains(addr)
	case slices.Contains(s.virtualIPs, addr):
		return isAPI(r, s.cfg)
	}
	return slices.ContainsFunc(nodes, func(node *corev1.Node) bool {
		_, server := node.Labels[registration.ServerLabel]
		has := func(a corev1.NodeAddress) bool { return a.Address == addr.String() }
		return (server || !r.ServersOnly) && (!addr.IsValid() || slices.ContainsFunc(node.Status.Addresses, has))
	})
}

func isAPI(r ports.Reservation, cfg config.Config) bool {
	return r.Protocol == "tcp" && r.Number == cfg.HTTPSPort
}

func loopback() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, 1}) }

// parseHost returns the zero address for what is not one address.
func parseHost(text string) netip.Addr {
	addr, _ := netip.ParseAddr(text)
	if addr.IsUnspecified() {
		return netip.Addr{}
	}
	return addr
}

// checkPod considers only the nodes on which the pod may run. A port without an address is fine if the node has it on
// loopback or in the pod network alone: the app then still gets it on the LAN.
func (s site) checkPod(spec *corev1.PodSpec) error {
	affinity := nodeaffinity.GetRequiredNodeAffinity(&corev1.Pod{Spec: *spec})
	nodes := slices.DeleteFunc(slices.Clone(s.nodes), func(node *corev1.Node) bool {
		if spec.NodeName != "" {
			return node.Name != spec.NodeName
		}
		matches, _ := affinity.Match(node) // the scheduler finds no node for an invalid term either
		return !matches
	})
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		for _, p := range c.Ports {
			if spec.HostNetwork { // the API fills this in for pods, but not for templates
				p.HostPort = p.ContainerPort
			}
			if err := s.check(p.Protocol, parseHost(p.HostIP), p.HostPort, nodes); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkService leaves the ports of a LoadBalancer to package servicelb, which keeps such a Service pending.
func (s site) checkService(spec *corev1.ServiceSpec) error {
	_, err := s.withhold(&corev1.Service{Spec: *spec})
	return err
}

// withhold returns svc itself if it takes nothing. Otherwise the error names one of the ports.
func (s site) withhold(svc *corev1.Service) (*corev1.Service, error) {
	var first error
	taken := func(protocol corev1.Protocol, addr netip.Addr, port int32) bool {
		err := s.check(protocol, addr, port, s.nodes)
		first = cmp.Or(first, err)
		return err != nil
	}
	takenAt := func(ip string) bool {
		addr := parseHost(ip)
		return addr.IsValid() && slices.ContainsFunc(svc.Spec.Ports, func(p corev1.ServicePort) bool { return taken(p.Protocol, addr, p.Port) })
	}
	kept := svc.DeepCopy()
	kept.Spec.ExternalIPs = slices.DeleteFunc(kept.Spec.ExternalIPs, takenAt)
	balancer := &kept.Status.LoadBalancer
	balancer.Ingress = slices.DeleteFunc(balancer.Ingress, func(i corev1.LoadBalancerIngress) bool { return takenAt(i.IP) })
	for i, p := range kept.Spec.Ports {
		if taken(p.Protocol, netip.Addr{}, p.NodePort) {
			kept.Spec.Ports[i].NodePort = 0
		}
	}
	if first == nil {
		return svc, nil
	}
	return kept, first
}
