package failover

import (
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/kubectl/pkg/util/podutils"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// Problems returns what a person should know.
func (c *Controller) Problems() (out []error) {
	c.mu.Lock()
	nodes, held := c.seen, c.held
	c.mu.Unlock()
	if held != "" {
		out = append(out, remedy.Wrap(errors.New(held), "look at the machines and the switch between them; `atoll kubectl get nodes` lists them"))
	}
	for _, n := range slices.SortedFunc(slices.Values(nodes), byName) {
		object, err := c.nodes.Get(n.name)
		switch {
		case err != nil: // deleted meanwhile
		case n.state() == returning && c.cfg.Quorum():
			out = append(out, remedy.Wrap(fmt.Errorf("node %s is back, but takes no pods yet", n.name),
				"wait until it has stayed ready for %s; each further failure within an hour doubles that, up to %s", afterSilence.first, afterSilence.most))
		case n.out:
			var pods []*corev1.Pod
			if c.cfg.Quorum() { // otherwise the stored pods may be on nodes that have died since
				pods, _ = c.pods.List(labels.Everything()) // listers do not fail
			}
			out = append(out, remedy.Wrap(errors.New(describeDead(object, pods)), "switch it on again, or plug in a new node with the same token"))
		case n.lease >= longSilence && n.ready != corev1.ConditionTrue && !n.outByPerson && hearsAny(nodes):
			out = append(out, c.waiting(object)...)
		}
	}
	return out
}

// waiting tells of pods that wait for a node which is not given up: it has promised nothing, is an agent, or something
// answers at its address.
func (c *Controller) waiting(node *corev1.Node) []error {
	pods, _ := c.cfg.Movable(node.Name) // listers do not fail
	if len(pods) == 0 {
		return nil
	}
	forget := "atoll kubectl delete node " + node.Name
	if _, server := node.Labels[serverLabel]; server {
		forget = "atoll member remove " + node.Name
	}
	return []error{remedy.Wrap(fmt.Errorf("node %s is silent, and its pods of StatefulSets or with replicated volumes (%d) wait for it", node.Name, len(pods)),
		"switch it on, or start atoll on it; if it is lost for good, `%s` lets them run elsewhere", forget)}
}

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
