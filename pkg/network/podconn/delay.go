package podconn

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"
)

const (
	// shutdown is for how long a pod that was told to stop gets no new connections. Most programs exit within that time,
	// and some, such as PostgreSQL, accept connections until then only to answer with an error.
	shutdown = 3 * time.Second
	// catchUp is how long kube-proxy may take to route to a pod that has become ready.
	catchUp = 2 * time.Second
)

// stage says how far the replacement of a Service's last pods has come.
type stage int

const (
	staying  stage = iota // they are ready, or merely unready, or nothing will replace them
	stopping              // they terminate, and kube-proxy still routes to them
	vacant
)

// delay is the state of a Service that has had a ready pod.
type delay struct {
	ready []*corev1.Pod // as last seen, while there were any
	stage stage

	// The current or last window.
	began, until time.Time
	former       []*corev1.Pod
	served       bool // a successor has ended it
}

// delays has the Services by UID. The zero value has seen nothing.
type delays struct{ services map[types.UID]*delay }

// plan is what the delays need from the kernel.
type plan struct {
	rules elements
	// clusterIPs are those whose SYNs are kept. The value is true once they are to be sent again.
	clusterIPs map[netip.AddrPort]bool
	replaced   map[netip.Addr]bool // pods that have a successor, and so must keep no unanswered SYN
	rebind     bool                // replaced has grown
	begun      []string            // Services, for the log
}

func (d *delays) update(s site, now time.Time) plan {
	p := plan{rules: elements{}, clusterIPs: map[netip.AddrPort]bool{}, replaced: map[netip.Addr]bool{}}
	before := d.services
	d.services = make(map[types.UID]*delay, len(before))
	for _, svc := range s.services {
		if len(clusterIPs(svc)) == 0 {
			continue
		}
		state := before[svc.UID]
		if state == nil {
			state = &delay{}
		}
		d.services[svc.UID] = state
		if ready := s.readyPods(svc); len(ready) > 0 {
			p.rebind = state.serve(ready, now) || p.rebind
		} else if state.advance(s.stageOf(state.ready), now) {
			p.begun = append(p.begun, cache.MetaObjectToName(svc).String())
		}
		p.add(s, svc, state, now)
	}
	return p
}

// serve notes ready pods, and reports whether they end a window.
func (d *delay) serve(ready []*corev1.Pod, now time.Time) (ended bool) {
	d.ready, d.stage = ready, staying
	if d.served || !now.Before(d.until) {
		return false
	}
	d.served, d.until = true, earlier(d.until, now.Add(catchUp))
	return true
}

// advance notes the stage of a Service without a ready pod, and reports whether a window begins. A window is never
// extended, but a pod that takes longer than one to stop is followed by a second.
func (d *delay) advance(next stage, now time.Time) (begun bool) {
	switch {
	case next == staying && d.stage != staying:
		d.until = earlier(d.until, now)
	case next > d.stage && (d.served || !now.Before(d.until)):
		d.began, d.until, d.former, d.served, begun = now, now.Add(window), d.ready, false, true
	}
	d.stage = next
	return begun
}

func (p *plan) add(s site, svc *corev1.Service, d *delay, now time.Time) {
	if now.Before(d.until.Add(catchUp)) {
		for _, address := range clusterIPs(svc) {
			p.clusterIPs[address] = d.served || !now.Before(d.until) // after the window, to be refused without a further wait
		}
	}
	if !now.Before(d.until) {
		return
	}
	for _, port := range svc.Spec.Ports {
		if port.Protocol != corev1.ProtocolTCP {
			continue
		}
		for _, addr := range addresses(svc) {
			p.rules.add(delayedSet, addr.String()+" . "+strconv.Itoa(int(port.Port)), d.until)
		}
		if port.NodePort != 0 {
			p.rules.add(delayedPortsSet, strconv.Itoa(int(port.NodePort)), d.until)
		}
	}
	for _, pod := range d.former {
		addr := podAddress(pod)
		if !addr.IsValid() || s.inUse(addr) {
			continue
		}
		p.rules.add(closingSet, addr.String(), d.until)
		if d.served {
			p.replaced[addr] = true
			p.rules.add(divertedSet, addr.String(), d.until)
		} else if end := d.began.Add(shutdown); now.Before(end) && !hasPreStop(pod) {
			p.rules.add(divertedSet, addr.String(), end)
		}
	}
}

// inUse reports whether a pod that is not on its way out has the address.
func (s site) inUse(addr netip.Addr) bool {
	return slices.ContainsFunc(s.pods, func(p *corev1.Pod) bool {
		return p.DeletionTimestamp == nil && !finished(p) && podAddress(p) == addr
	})
}

func (s site) readyPods(svc *corev1.Service) (ready []*corev1.Pod) {
	for _, pod := range s.pods {
		if pod.DeletionTimestamp == nil && isReady(pod) && selects(svc, pod) {
			ready = append(ready, pod)
		}
	}
	return ready
}

// stageOf looks up what has become of the pods that were ready last.
func (s site) stageOf(last []*corev1.Pod) stage {
	result := staying
	for _, was := range last {
		if !s.replaces(was) {
			continue
		}
		i := slices.IndexFunc(s.pods, func(p *corev1.Pod) bool { return p.UID == was.UID })
		switch {
		case i < 0 || finished(s.pods[i]) || s.givenUp(s.pods[i]) || s.silent(was.Spec.NodeName):
			result = vacant
		case s.pods[i].DeletionTimestamp == nil:
		case isReady(s.pods[i]):
			return stopping
		default:
			result = vacant
		}
	}
	return result
}

// replaces reports whether a controller will start another pod for this one. Unknown kinds, such as the operator of a
// database, are taken to do so.
func (s site) replaces(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	if owner == nil {
		return false
	}
	wanted := func(o metav1.ObjectMeta, name string, replicas *int32) bool {
		return o.Namespace == pod.Namespace && o.Name == name && o.DeletionTimestamp == nil && (replicas == nil || *replicas > 0)
	}
	// A new image scales the ReplicaSet to zero, so the Deployment decides.
	deployment, ofDeployment := strings.CutSuffix(owner.Name, "-"+pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey])
	switch {
	case owner.Kind == "ReplicaSet" && ofDeployment:
		return slices.ContainsFunc(s.deployments, func(d *appsv1.Deployment) bool { return wanted(d.ObjectMeta, deployment, d.Spec.Replicas) })
	case owner.Kind == "StatefulSet" && owner.APIVersion == appsv1.SchemeGroupVersion.String():
		return slices.ContainsFunc(s.statefulSets, func(set *appsv1.StatefulSet) bool { return wanted(set.ObjectMeta, owner.Name, set.Spec.Replicas) })
	}
	return owner.Kind != "Job"
}

func isReady(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

// hasPreStop reports whether a pod may mean to go on serving after its deletion.
func hasPreStop(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool { return c.Lifecycle != nil && c.Lifecycle.PreStop != nil })
}

// clusterIPs returns a Service's TCP ports at its cluster IP, and nothing for a headless Service.
func clusterIPs(svc *corev1.Service) (all []netip.AddrPort) {
	addr, _ := netip.ParseAddr(svc.Spec.ClusterIP)
	for _, port := range svc.Spec.Ports {
		if addr.Is4() && port.Protocol == corev1.ProtocolTCP {
			all = append(all, netip.AddrPortFrom(addr, uint16(port.Port)))
		}
	}
	return all
}

// addresses returns the IPv4 addresses at which kube-proxy serves a Service's ports.
func addresses(svc *corev1.Service) (all []netip.Addr) {
	texts := append([]string{svc.Spec.ClusterIP}, svc.Spec.ExternalIPs...)
	for _, ingress := range svc.Status.LoadBalancer.Ingress {
		if ingress.IPMode == nil || *ingress.IPMode == corev1.LoadBalancerIPModeVIP {
			texts = append(texts, ingress.IP)
		}
	}
	for _, text := range texts {
		if addr, _ := netip.ParseAddr(text); addr.Is4() {
			all = append(all, addr)
		}
	}
	return all
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
