package failover

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/resource"
	scheduling "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

// plan says what becomes of an unfit server's pods. Pods are named by UID.
type plan struct {
	// stop has all movable pods, or none: the server's volumes are released together.
	stop []string
	// leave has the other pods that have somewhere to go. The rest stay, and work as well as they can.
	leave []string
	// held says why nothing moves.
	held string
}

// placement estimates where the scheduler could put pods. It ignores rules between pods, such as anti-affinity: those
// spread replicas, of which another then runs already.
type placement struct {
	nodes      []*corev1.Node
	pods       []*corev1.Pod
	needed     func(*corev1.Pod) bool
	storage    listers
	soleCopies []string
}

func (s placement) plan(server string) (p plan) {
	if len(s.soleCopies) > 0 {
		return plan{held: "no other server has a current copy of " + prose.Some(s.soleCopies, 3)}
	}
	movable, _, _ := s.storage.movable(server) // listers do not fail
	assigned := map[string][]*corev1.Pod{}
	for _, pod := range s.pods {
		if pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed {
			assigned[pod.Spec.NodeName] = append(assigned[pod.Spec.NodeName], pod)
		}
	}
	var stranded []string
	anyNeededStranded := false
	for _, pod := range s.neededFirst(assigned[server]) {
		stops := slices.Contains(movable, pod.UID)
		placed := (stops || replaceable(pod)) && s.place(pod, assigned)
		switch {
		case stops:
			p.stop = append(p.stop, string(pod.UID))
		case placed:
			p.leave = append(p.leave, string(pod.UID))
		}
		if stops && !placed {
			stranded = append(stranded, pod.Namespace+"/"+pod.Name)
			anyNeededStranded = anyNeededStranded || s.needed(pod)
		}
	}
	if anyNeededStranded || (len(stranded) > 0 && len(stranded) == len(p.stop)) {
		return plan{held: "no other node can run " + prose.Some(stranded, 3)}
	}
	return p
}

func (s placement) neededFirst(pods []*corev1.Pod) []*corev1.Pod {
	rank := func(pod *corev1.Pod) int {
		if s.needed(pod) {
			return 0
		}
		return 1
	}
	return slices.SortedFunc(slices.Values(pods), func(a, b *corev1.Pod) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.UID, b.UID))
	})
}

// replaceable reports whether deleting a pod starts another elsewhere, and loses no work.
func replaceable(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	return owner != nil && !slices.Contains([]string{"DaemonSet", "Job", "Node"}, owner.Kind)
}

// place reports whether another node can take a pod, and if so reserves room there.
func (s placement) place(pod *corev1.Pod, assigned map[string][]*corev1.Pod) bool {
	// A pod that tolerates every taint would come straight back.
	returns := scheduling.TolerationsTolerateTaint(klog.Background(), pod.Spec.Tolerations, new(unfit.Taint()), false)
	if returns || metav1.GetControllerOf(pod) == nil || s.storage.storageOf(pod).local {
		return false
	}
	for _, node := range s.nodes {
		if node.Name != pod.Spec.NodeName && s.admits(node, pod) && s.hasRoom(node, pod, assigned[node.Name]) {
			assigned[node.Name] = append(assigned[node.Name], pod)
			return true
		}
	}
	return false
}

func (s placement) admits(node *corev1.Node, pod *corev1.Pod) bool {
	binding := func(t *corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule }
	_, repelled := scheduling.FindMatchingUntoleratedTaint(klog.Background(), node.Spec.Taints, pod.Spec.Tolerations, binding, false)
	matches, _ := nodeaffinity.GetRequiredNodeAffinity(pod).Match(node) // a selector with an error matches nothing
	_, server := node.Labels[serverLabel]
	mounts := server || !s.storage.storageOf(pod).replicated
	return matches && mounts && !repelled && !node.Spec.Unschedulable && readiness(node) == "True"
}

// hasRoom counts on the scheduler to displace other pods for one that is needed.
func (s placement) hasRoom(node *corev1.Node, pod *corev1.Pod, there []*corev1.Pod) bool {
	free := node.Status.Allocatable.DeepCopy()
	displaces := s.needed(pod)
	for _, other := range there {
		if displaces && !s.needed(other) {
			continue
		}
		for name, used := range resource.PodRequests(other, resource.PodResourcesOptions{}) {
			left, known := free[name]
			if known {
				left.Sub(used)
				free[name] = left
			}
		}
	}
	for name, wanted := range resource.PodRequests(pod, resource.PodResourcesOptions{}) {
		if !wanted.IsZero() && wanted.Cmp(free[name]) > 0 {
			return false
		}
	}
	return true
}
