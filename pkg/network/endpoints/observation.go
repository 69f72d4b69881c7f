package endpoints

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

const reportVersion = 1

// report is what a node knows about its own pods. Other nodes fetch it as JSON.
type report struct {
	Version   int                    `json:"version"`
	Sandboxes []netip.Addr           `json:"sandboxes"` // addresses that a sandbox holds, by the kernel's routes
	Pods      map[types.UID]podState `json:"pods"`      // by the kubelet's UID; empty while the kubelet starts
}

type podState struct {
	Address netip.Addr `json:"address,omitzero"`
	Ready   bool       `json:"ready,omitempty"`
}

// nodeState is what probing has found out about one node.
type nodeState struct {
	failures int     // consecutive connections that got no answer at all
	report   *report // nil if the node is alive but has sent none, like an older version
	stopped  bool    // the machine answered the last probe, but atoll did not
}

// failuresUntilDown is more than one, so that a lost packet removes no endpoint.
const failuresUntilDown = 2

func (s nodeState) down() bool { return s.failures >= failuresUntilDown }

// next returns the state after a probe. While atoll restarts on a node its pods keep running, so what the node last
// said about them stays valid.
func (s nodeState) next(alive bool, r *report) nodeState {
	switch {
	case !alive:
		if s.failures++; s.down() {
			s.report, s.stopped = nil, false
		}
		return s
	case r == nil:
		return nodeState{report: s.report, stopped: true}
	case len(r.Pods) == 0 && s.report != nil:
		r = &report{Version: r.Version, Sandboxes: r.Sandboxes, Pods: s.report.Pods}
	}
	return nodeState{report: r}
}

// observation holds the nodes by name. It is not modified once the view has it. Nil means that writes work.
type observation map[string]nodeState

// pod returns the address and readiness that the stored pod has now. known is false if there is no better knowledge
// than the stored state. The address is zero unless the pod's node has confirmed it.
func (o observation) pod(pod *corev1.Pod) (state podState, known bool) {
	node := o[pod.Spec.NodeName]
	if node.report == nil {
		return podState{}, node.down()
	}
	uid := pod.UID
	if hash := pod.Annotations[corev1.MirrorPodAnnotationKey]; hash != "" {
		uid = types.UID(hash)
	}
	state, known = node.report.Pods[uid]
	if !known {
		state.Address, _ = netip.ParseAddr(pod.Status.PodIP)
	}
	// After a reboot the kubelet repeats the stored status until it has looked at the pod. The kernel knows better.
	if !state.Address.Is4() || (!pod.Spec.HostNetwork && !slices.Contains(node.report.Sandboxes, state.Address)) {
		return podState{}, true
	}
	if !known {
		return podState{}, false
	}
	return state, true
}

// addresses returns the pods whose address is not the stored one. A zero address means that another pod holds it.
func (o observation) addresses(pods []*corev1.Pod) map[types.UID]netip.Addr {
	holders := map[string]types.UID{}
	differing := map[types.UID]netip.Addr{}
	for _, pod := range pods {
		if state, _ := o.pod(pod); state.Address.IsValid() && !pod.Spec.HostNetwork {
			holders[state.Address.String()] = pod.UID
			if state.Address.String() != pod.Status.PodIP {
				differing[pod.UID] = state.Address
			}
		}
	}
	for _, pod := range pods {
		if holder, held := holders[pod.Status.PodIP]; held && holder != pod.UID && !differing[pod.UID].IsValid() {
			differing[pod.UID] = netip.Addr{}
		}
	}
	return differing
}

// unreachable returns the sorted names of the nodes that are down.
func (o observation) unreachable() []string { return o.names(nodeState.down) }

func (o observation) names(match func(nodeState) bool) (names []string) {
	for name, node := range o {
		if match(node) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func readyCondition(pod *corev1.Pod) *corev1.PodCondition {
	for i, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady {
			return &pod.Status.Conditions[i]
		}
	}
	return nil
}
