package podconn

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/network/podprobe"
)

// site is what the informers hold. The objects are shared and must not be modified.
type site struct {
	pods         []*corev1.Pod
	nodes        []*corev1.Node
	services     []*corev1.Service
	deployments  []*appsv1.Deployment
	statefulSets []*appsv1.StatefulSet
}

// silent reports whether a node is not heard from, or is deleted. Its kubelet then ends no pod gracefully.
func (s site) silent(name string) bool {
	i := slices.IndexFunc(s.nodes, func(n *corev1.Node) bool { return n.Name == name })
	return i < 0 || peers.Dead(s.nodes[i])
}

// givenUp reports whether the site has stopped waiting for a pod that is still stored.
func (s site) givenUp(pod *corev1.Pod) bool {
	if pod.DeletionTimestamp == nil || mirror(pod) {
		return false
	}
	// The kubelet, too, deletes without a grace period, but only once the pod has finished.
	forced := pod.DeletionGracePeriodSeconds != nil && *pod.DeletionGracePeriodSeconds == 0 && !finished(pod)
	return forced || s.silent(pod.Spec.NodeName)
}

// mirror reports whether the pod stands for a static one, which runs whatever happens to the object.
func mirror(pod *corev1.Pod) bool {
	_, ok := pod.Annotations[corev1.MirrorPodAnnotationKey]
	return ok
}

func finished(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

// podAddress is invalid for a pod that has no IPv4 address of its own.
func podAddress(pod *corev1.Pod) netip.Addr {
	if addr, err := netip.ParseAddr(pod.Status.PodIP); err == nil && addr.Is4() && !pod.Spec.HostNetwork {
		return addr
	}
	return netip.Addr{}
}

func selects(svc *corev1.Service, pod *corev1.Pod) bool {
	return svc.Namespace == pod.Namespace && len(svc.Spec.Selector) > 0 &&
		labels.ValidatedSetSelector(svc.Spec.Selector).Matches(labels.Set(pod.Labels))
}

// hostPorts returns where a pod listens on its node's address, as far as it or its Services say.
func (s site) hostPorts(pod *corev1.Pod) (all []netip.AddrPort) {
	host, err := netip.ParseAddr(pod.Status.HostIP)
	if err != nil {
		return nil
	}
	add := func(protocol corev1.Protocol, port int32) {
		if protocol == corev1.ProtocolTCP && port != 0 {
			all = append(all, netip.AddrPortFrom(host, uint16(port)))
		}
	}
	for _, containers := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range containers {
			for _, port := range containers[i].Ports {
				add(port.Protocol, port.HostPort) // on the host's network, the API server sets it for every port
			}
		}
	}
	for _, svc := range s.services {
		if pod.Spec.HostNetwork && selects(svc, pod) {
			for _, port := range svc.Spec.Ports {
				add(port.Protocol, port.TargetPort.IntVal)
			}
		}
	}
	return all
}

// gone describes the ends of connections that belong to pods that were given up.
type gone struct {
	addresses map[netip.Addr]time.Time // of pods, with the end of their rules
	ports     map[netip.AddrPort]bool  // on nodes' addresses
	hosts     map[netip.Addr]bool      // silent nodes that have lost all their pods on the host's network
	// ranges are those of nodes that are silent or out of service. An address there that is not kept was a pod's, also
	// if this process has never seen that pod.
	ranges []netip.Prefix
	kept   map[netip.Addr]bool
}

func (g gone) has(addr netip.Addr) bool {
	_, known := g.addresses[addr]
	return known || (!g.kept[addr] && slices.ContainsFunc(g.ranges, func(p netip.Prefix) bool { return p.Contains(addr) }))
}

// ledger remembers pods beyond their deletion. The zero value has seen nothing.
type ledger struct {
	stored map[types.UID]*corev1.Pod
	lost   map[types.UID]lostPod
	ranges []netip.Prefix
}

type lostPod struct {
	*corev1.Pod
	until time.Time
}

// update returns what is gone now, and whether that includes anything new.
func (l *ledger) update(s site, now time.Time) (g gone, news bool) {
	if l.lost == nil {
		l.lost = map[types.UID]lostPod{}
	}
	lose := func(pod *corev1.Pod) {
		if _, known := l.lost[pod.UID]; !known {
			l.lost[pod.UID], news = lostPod{pod, now.Add(window)}, true
		}
	}
	stored := make(map[types.UID]*corev1.Pod, len(s.pods))
	var living []*corev1.Pod
	for _, pod := range s.pods {
		stored[pod.UID] = pod
		switch {
		case pod.Spec.NodeName == "":
		case s.givenUp(pod):
			lose(pod)
		case !finished(pod):
			living = append(living, pod)
		}
	}
	for uid, pod := range l.stored {
		if stored[uid] == nil && pod.Spec.NodeName != "" && !mirror(pod) && (!finished(pod) || s.silent(pod.Spec.NodeName)) {
			lose(pod)
		}
	}
	l.stored = stored
	maps.DeleteFunc(l.lost, func(uid types.UID, p lostPod) bool { return stored[uid] == nil && !now.Before(p.until) })

	g = l.describe(s, living, now)
	news = news || slices.ContainsFunc(g.ranges, func(p netip.Prefix) bool { return !slices.Contains(l.ranges, p) })
	l.ranges = g.ranges
	return g, news
}

// describe lets every living pod win over a lost one, which lifts the rules for an address that is used again.
func (l *ledger) describe(s site, living []*corev1.Pod, now time.Time) gone {
	g := gone{
		addresses: map[netip.Addr]time.Time{}, ports: map[netip.AddrPort]bool{},
		hosts: map[netip.Addr]bool{}, kept: map[netip.Addr]bool{},
	}
	for _, p := range l.lost {
		if !now.Before(p.until) {
			continue
		}
		if addr := podAddress(p.Pod); addr.IsValid() {
			g.addresses[addr] = p.until
		}
		for _, port := range s.hostPorts(p.Pod) {
			g.ports[port] = true
		}
		if host, err := netip.ParseAddr(p.Status.HostIP); err == nil && p.Spec.HostNetwork && s.silent(p.Spec.NodeName) {
			g.hosts[host] = true
		}
	}
	starting := map[string]bool{} // nodes with a pod whose address may be in use before it is stored
	for _, pod := range living {
		if addr := podAddress(pod); addr.IsValid() {
			g.kept[addr] = true
			delete(g.addresses, addr)
		} else if pod.Spec.HostNetwork {
			host, _ := netip.ParseAddr(pod.Status.HostIP) // a pod without it has not started
			delete(g.hosts, host)
		} else if pod.Status.StartTime != nil || !s.silent(pod.Spec.NodeName) {
			starting[pod.Spec.NodeName] = true
		}
		for _, port := range s.hostPorts(pod) {
			delete(g.ports, port)
		}
	}
	for _, node := range s.nodes {
		out := slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService })
		if pods, err := netip.ParsePrefix(node.Spec.PodCIDR); err == nil && (out || peers.Dead(node)) && !starting[node.Name] {
			g.ranges = append(g.ranges, pods)
			for _, own := range []netip.Addr{pods.Addr(), peers.Address(node), podprobe.Address(pods)} { // tunnel, gateway, probe
				g.kept[own] = true
			}
		}
	}
	return g
}
