package verdict

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/pkg/network/podprobe"
	"github.com/atollhq/atoll/pkg/trade"
)

// podNetwork must follow askServers. Without quorum no node can publish or withdraw a fault, so only this server's own
// result counts then.
func (m *member) podNetwork(f trade.Facts) trade.PodNetwork {
	faults, firewalls := map[string]podprobe.Fault{}, map[string][]string{}
	nodes, _ := m.Core.Nodes().Lister().List(labels.Everything()) // listing a cache does not fail
	for _, node := range nodes {
		down := slices.ContainsFunc(f.Servers, func(s trade.Server) bool { return s.Name == node.Name && !s.Working })
		if !f.NoQuorum && !down && nodeReady(node) {
			faults[node.Name], firewalls[node.Name] = podprobe.Of(node), podprobe.Firewalls(node)
		}
	}
	faults[m.Node], firewalls[m.Node] = m.PodNetwork(), m.Firewalls()
	services, _ := m.Core.Services().Lister().List(labels.Everything())
	balancer := func(s *corev1.Service) bool { return s.Spec.Type == corev1.ServiceTypeLoadBalancer }
	return trade.PodNetwork{Faults: faults, Firewalls: firewalls, Balancers: slices.ContainsFunc(services, balancer)}
}
