package endpoints

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
	"github.com/atollhq/atoll/pkg/network/podprobe"
)

// withProbeService adds the Service whose only endpoint is this node's pod network probe. The Service is never stored,
// so the probe depends on neither quorum nor another node.
func (s stored) withProbeService(self string, clusterIP netip.Addr) stored {
	i := slices.IndexFunc(s.nodes, func(n *corev1.Node) bool { return n.Name == self })
	if i < 0 || !clusterIP.IsValid() {
		return s
	}
	podRange, err := netip.ParsePrefix(s.nodes[i].Spec.PodCIDR)
	if err != nil {
		return s
	}
	meta := metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: podprobe.ServiceName}
	s.services = append(s.services, &corev1.Service{ObjectMeta: meta, Spec: corev1.ServiceSpec{
		Type: corev1.ServiceTypeClusterIP, ClusterIP: clusterIP.String(), ClusterIPs: []string{clusterIP.String()},
		IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol},
		Ports:      []corev1.ServicePort{{Name: "probe", Protocol: corev1.ProtocolTCP, Port: podprobe.Port}},
	}})
	meta.Labels = map[string]string{discoveryv1.LabelServiceName: podprobe.ServiceName}
	s.slices = append(s.slices, &discoveryv1.EndpointSlice{
		ObjectMeta: meta, AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints: []discoveryv1.Endpoint{{Addresses: []string{podprobe.Address(podRange).String()}, NodeName: &self}},
		Ports:     []discoveryv1.EndpointPort{{Name: new("probe"), Protocol: new(corev1.ProtocolTCP), Port: new(int32(podprobe.Port))}},
	})
	return s
}

// avoidFailingNodes takes the endpoints on failing nodes out of each Service that has a ready endpoint elsewhere.
// The kubelet's probes are local, so such pods stay ready. A failing node changes nothing, because it may reach only
// its own endpoints. Headless Services keep theirs: DNS names single pods.
func (s stored) avoidFailingNodes(self string) {
	failing := map[string]bool{}
	for _, node := range s.nodes {
		if fails(node) {
			failing[node.Name] = true
		}
	}
	if len(failing) == 0 || failing[self] {
		return
	}
	works := func(e discoveryv1.Endpoint) bool { return endpointReady(e) && !failing[nodeOf(e, s.nodes)] }
	served := map[cache.ObjectName]bool{}
	for _, slice := range s.slices {
		if slices.ContainsFunc(slice.Endpoints, works) {
			served[serviceOf(slice)] = true
		}
	}
	for _, svc := range s.services {
		if svc.Spec.ClusterIP == corev1.ClusterIPNone {
			delete(served, cache.MetaObjectToName(svc))
		}
	}
	for i, slice := range s.slices {
		if !served[serviceOf(slice)] {
			continue
		}
		s.slices[i] = slice.DeepCopy()
		for j, e := range slice.Endpoints {
			if failing[nodeOf(e, s.nodes)] {
				setConditions(&s.slices[i].Endpoints[j], false, false)
			}
		}
	}
}

// fails is also true for a node that is Ready again and still out of service, since its link may be flapping.
func fails(node *corev1.Node) bool {
	return podprobe.Of(node).Failing() || unfit.Aside(node) || unfit.Silent(node) ||
		slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService })
}
