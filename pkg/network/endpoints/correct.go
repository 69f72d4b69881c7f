package endpoints

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/pkg/network/peers"
)

// stored is what the informers hold. The objects are shared and must not be modified.
type stored struct {
	services []*corev1.Service
	slices   []*discoveryv1.EndpointSlice
	pods     []*corev1.Pod
	nodes    []*corev1.Node
}

// correctSlices returns the EndpointSlices that match the observation.
func correctSlices(s stored, o observation) []*discoveryv1.EndpointSlice {
	pods := map[types.UID]*corev1.Pod{}
	for _, pod := range s.pods {
		pods[pod.UID] = pod
	}
	services := map[cache.ObjectName]*corev1.Service{}
	for _, svc := range s.services {
		services[cache.MetaObjectToName(svc)] = svc
	}
	type member struct {
		service cache.ObjectName
		pod     types.UID
	}
	listed := map[member]bool{}
	var out []*discoveryv1.EndpointSlice
	for _, slice := range s.slices {
		if svc := services[serviceOf(slice)]; svc != nil && slice.AddressType == discoveryv1.AddressTypeIPv4 {
			slice = slice.DeepCopy()
			for i := range slice.Endpoints {
				e := &slice.Endpoints[i]
				if ref := e.TargetRef; ref != nil && ref.Kind == "Pod" && ref.UID != "" {
					listed[member{serviceOf(slice), ref.UID}] = true
					correctPodEndpoint(e, svc, pods[ref.UID], o)
				} else if node := o[nodeOf(*e, s.nodes)]; node.down() || (node.stopped && servedByAtoll(slice)) {
					setConditions(e, false, false)
				}
			}
			if isAPI(slice) {
				addAPIServers(slice, s.nodes, o)
			}
		}
		out = append(out, slice)
	}
	// A pod that had no address when writes stopped is in no slice.
	for _, pod := range s.pods {
		state, _ := o.pod(pod)
		if !state.Ready || pod.DeletionTimestamp != nil {
			continue
		}
		for name, svc := range services {
			if selects(svc, pod) && !listed[member{name, pod.UID}] {
				out = append(out, sliceFor(svc, pod, state))
			}
		}
	}
	preferReporting(out, services, o)
	restoreDNS(out, o)
	return out
}

// preferReporting takes the pods of nodes whose atoll is stopped out of every Service that has another ready pod. Such
// pods usually keep running, but nobody probes or restarts them. Headless Services keep them: DNS names single pods.
func preferReporting(corrected []*discoveryv1.EndpointSlice, services map[cache.ObjectName]*corev1.Service, o observation) {
	unverified := map[cache.ObjectName][]*discoveryv1.Endpoint{}
	served := map[cache.ObjectName]bool{}
	for _, slice := range corrected {
		name := serviceOf(slice)
		if svc := services[name]; svc == nil || svc.Spec.ClusterIP == corev1.ClusterIPNone || slice.AddressType != discoveryv1.AddressTypeIPv4 {
			continue // also every slice that correctSlices has not copied
		}
		for i, e := range slice.Endpoints {
			switch {
			case e.TargetRef == nil || !endpointReady(e):
			case o[nodeOf(e, nil)].stopped:
				unverified[name] = append(unverified[name], &slice.Endpoints[i])
			default:
				served[name] = true
			}
		}
	}
	for name := range served {
		for _, e := range unverified[name] {
			setConditions(e, false, false)
		}
	}
}

// withoutDeadNodes marks the endpoints that nodes publish for themselves, those of cluster DNS, as not ready while the
// node is not Ready. No controller does that, and a dead node cannot. This node's own endpoint always stays.
// A deleted Node counts as not Ready, because its slice remains until the garbage collector has run.
func withoutDeadNodes(all []*discoveryv1.EndpointSlice, nodes []*corev1.Node, self string) []*discoveryv1.EndpointSlice {
	for i, slice := range all {
		if slice.Labels[discoveryv1.LabelManagedBy] != "atoll" || len(slice.Endpoints) != 1 {
			continue
		}
		name := nodeOf(slice.Endpoints[0], nil)
		if name != "" && name != self && !slices.ContainsFunc(nodes, func(n *corev1.Node) bool { return n.Name == name && peers.Ready(n) }) {
			all[i] = slice.DeepCopy()
			setConditions(&all[i].Endpoints[0], false, false)
		}
	}
	return all
}

func isAPI(slice *discoveryv1.EndpointSlice) bool {
	return serviceOf(slice) == cache.NewObjectName(metav1.NamespaceDefault, "kubernetes")
}

// servedByAtoll reports whether the endpoints are listeners of the atoll process, which pods outlive.
func servedByAtoll(slice *discoveryv1.EndpointSlice) bool {
	return isAPI(slice) || serviceOf(slice) == cache.NewObjectName(metav1.NamespaceSystem, "kube-dns")
}

func serviceOf(slice *discoveryv1.EndpointSlice) cache.ObjectName {
	return cache.NewObjectName(slice.Namespace, slice.Labels[discoveryv1.LabelServiceName])
}

// correctPodEndpoint sets the conditions as the EndpointSlice controller would. pod is nil if it was deleted.
func correctPodEndpoint(e *discoveryv1.Endpoint, svc *corev1.Service, pod *corev1.Pod, o observation) {
	if pod == nil {
		setConditions(e, false, false)
		return
	}
	state, known := o.pod(pod)
	if !known {
		return
	}
	if state.Address.IsValid() {
		e.Addresses = []string{state.Address.String()}
	}
	terminating := pod.DeletionTimestamp != nil
	// The members of a StatefulSet resolve each other through a headless Service, whether or not they are up.
	published := svc.Spec.PublishNotReadyAddresses && (state.Address.IsValid() || svc.Spec.ClusterIP == corev1.ClusterIPNone)
	setConditions(e, published || (state.Ready && !terminating), state.Ready)
	e.Conditions.Terminating = &terminating
}

func setConditions(e *discoveryv1.Endpoint, ready, serving bool) {
	e.Conditions.Ready, e.Conditions.Serving = &ready, &serving
}

func endpointReady(e discoveryv1.Endpoint) bool {
	return e.Conditions.Ready == nil || *e.Conditions.Ready
}

// nodeOf returns the node of an endpoint that is no pod, or "" for a host outside the site.
func nodeOf(e discoveryv1.Endpoint, nodes []*corev1.Node) string {
	if e.NodeName != nil {
		return *e.NodeName
	}
	for _, node := range nodes {
		for _, a := range node.Status.Addresses {
			if slices.Contains(e.Addresses, a.Address) {
				return node.Name
			}
		}
	}
	return ""
}

// addAPIServers fills the slice of the Service kubernetes if no endpoint is left. An API server withdraws its endpoint
// when it stops, and cannot add it again without quorum. A server that sends no report may be of an older version.
func addAPIServers(slice *discoveryv1.EndpointSlice, nodes []*corev1.Node, o observation) {
	if slices.ContainsFunc(slice.Endpoints, endpointReady) {
		return
	}
	for _, node := range nodes {
		_, server := node.Labels["node-role.kubernetes.io/control-plane"]
		if addr := nodeAddress(node, corev1.NodeInternalIP); server && addr != "" && !o[node.Name].down() {
			e := discoveryv1.Endpoint{Addresses: []string{addr}}
			setConditions(&e, true, true)
			slice.Endpoints = append(slice.Endpoints, e)
		}
	}
}

func nodeAddress(node *corev1.Node, kind corev1.NodeAddressType) string {
	for _, a := range node.Status.Addresses {
		if a.Type == kind {
			return a.Address
		}
	}
	return ""
}

func selects(svc *corev1.Service, pod *corev1.Pod) bool {
	return svc.Namespace == pod.Namespace && len(svc.Spec.Selector) > 0 && svc.Spec.Type != corev1.ServiceTypeExternalName &&
		labels.ValidatedSetSelector(svc.Spec.Selector).Matches(labels.Set(pod.Labels))
}

// sliceFor returns a slice with one ready pod. Each pod gets its own, because named ports may differ between pods.
func sliceFor(svc *corev1.Service, pod *corev1.Pod, state podState) *discoveryv1.EndpointSlice {
	e := discoveryv1.Endpoint{
		Addresses: []string{state.Address.String()}, NodeName: &pod.Spec.NodeName,
		TargetRef: &corev1.ObjectReference{Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID},
	}
	setConditions(&e, true, true)
	if pod.Spec.Hostname != "" && pod.Spec.Subdomain == svc.Name {
		e.Hostname = &pod.Spec.Hostname
	}
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Namespace: svc.Namespace, Name: svc.Name + "-" + string(pod.UID), Labels: map[string]string{}},
		AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{e},
	}
	maps.Copy(slice.Labels, svc.Labels)
	slice.Labels[discoveryv1.LabelServiceName] = svc.Name
	if svc.Spec.ClusterIP == corev1.ClusterIPNone {
		slice.Labels[corev1.IsHeadlessService] = ""
	}
	for _, p := range svc.Spec.Ports {
		if number := targetPort(p, pod); number != 0 {
			slice.Ports = append(slice.Ports, discoveryv1.EndpointPort{
				Name: &p.Name, Protocol: &p.Protocol, Port: &number, AppProtocol: p.AppProtocol,
			})
		}
	}
	return slice
}

// targetPort returns 0 if the pod lacks the named port.
func targetPort(p corev1.ServicePort, pod *corev1.Pod) int32 {
	if p.TargetPort.Type == intstr.Int {
		return cmp.Or(p.TargetPort.IntVal, p.Port)
	}
	for i, c := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
		sidecar := c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
		for _, port := range c.Ports {
			if (i < len(pod.Spec.Containers) || sidecar) && port.Name == p.TargetPort.StrVal && port.Protocol == p.Protocol {
				return port.ContainerPort
			}
		}
	}
	return 0
}

// withAddress returns svc with address among its load balancer's addresses. kube-proxy serves no address that the
// status lacks, and the status lacks a node that had another address, or no ready pod under externalTrafficPolicy Local.
func withAddress(svc *corev1.Service, address string) *corev1.Service {
	if slices.ContainsFunc(svc.Status.LoadBalancer.Ingress, func(i corev1.LoadBalancerIngress) bool { return i.IP == address }) {
		return svc
	}
	svc = svc.DeepCopy()
	ingress := corev1.LoadBalancerIngress{IP: address, IPMode: new(corev1.LoadBalancerIPModeVIP)}
	svc.Status.LoadBalancer.Ingress = append(svc.Status.LoadBalancer.Ingress, ingress)
	return svc
}

// unserved returns the sorted names of the Services that have endpoints, but no ready one.
func unserved(all []*discoveryv1.EndpointSlice) (names []string) {
	served := map[cache.ObjectName]bool{}
	for _, slice := range all {
		if name := serviceOf(slice); len(slice.Endpoints) > 0 && name.Name != "" {
			served[name] = served[name] || slices.ContainsFunc(slice.Endpoints, endpointReady)
		}
	}
	for name, ok := range served {
		if !ok {
			names = append(names, name.String())
		}
	}
	slices.Sort(names)
	return names
}
