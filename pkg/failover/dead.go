package failover

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kubectl/pkg/util/podutils"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// replacedWithin is how soon after a node's death a new pod counts as a replacement. The API does not link the two.
const replacedWithin = 2 * time.Minute

// describeDead says what has become of a dead node's pods. It claims that they run elsewhere only if replacements
// are ready, none is waiting, and no pod that could move is left on the node.
func describeDead(node *corev1.Node, pods []*corev1.Pod) string {
	var died time.Time
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			died = c.LastTransitionTime.Time
		}
	}
	var waiting []string
	replaced := false
	for _, pod := range pods {
		owner := metav1.GetControllerOf(pod)
		finished := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		if owner == nil || owner.Kind == "DaemonSet" || owner.Kind == "Node" || finished {
			continue
		}
		ready := podutils.IsPodReady(pod)
		switch age := pod.CreationTimestamp.Sub(died); {
		case pod.Spec.NodeName == node.Name, age >= 0 && !ready && pod.DeletionTimestamp == nil:
			waiting = append(waiting, pod.Namespace+"/"+pod.Name)
		case age >= 0 && age <= replacedWithin && ready:
			replaced = true
		}
	}
	text := "node " + node.Name + " is dead"
	const most = 5
	slices.Sort(waiting)
	switch {
	case len(waiting) > 0:
		return text + "; pods that are not ready on any other node: " + prose.Some(waiting, most)
	case replaced:
		return text + "; its pods run elsewhere"
	}
	return text
}

// returned lists the nodes that are out of service although they work again. A node that has just died still counts as
// Ready and may have a recent Lease, so it must also answer on the LAN.
func (s Settings) returned(nodes []Node) (names []string) {
	for _, n := range nodes {
		if n.Out && n.Ready == "True" && n.Lease < s.Blind && n.LAN == 0 {
			names = append(names, n.Name)
		}
	}
	return names
}

func (s Settings) awaitsService(node string) error {
	return remedy.Wrap(fmt.Errorf("node %s is back, but takes no pods yet", node),
		"wait until it has stayed ready for %s; each further failure within an hour doubles that, up to %s", s.BackAfter, s.BackMost)
}
