package apiserver

import (
	"context"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/admission"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/kubernetes/pkg/apis/core"
)

// taintEvictor is the user of upstream's taint eviction controller. The node lifecycle controller shares that user, but
// deletes no pods.
const taintEvictor = "system:serviceaccount:kube-system:node-controller"

// spareSuccessor keeps the taint eviction controller from deleting a pod whose node has no NoExecute taint.
//
// That controller deletes by name, and tries again if the pod is gone. A failover removes a dead node's pod at the same
// moment, and a StatefulSet gives the successor the same name. The controller would then stop the database that has
// just started on another node.
type spareSuccessor struct{ nodes corev1client.NodeInterface }

// Handles implements admission.Interface.
func (spareSuccessor) Handles(op admission.Operation) bool {
	return op == admission.Delete || op == admission.Update
}

// Validate implements admission.ValidationInterface.
func (s spareSuccessor) Validate(ctx context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	pod, isPod := a.GetOldObject().(*core.Pod)
	if !isPod || a.GetUserInfo() == nil || a.GetUserInfo().GetName() != taintEvictor {
		return nil
	}
	// The controller marks the pod before the deletion.
	updated, _ := a.GetObject().(*core.Pod)
	evicts := a.GetOperation() == admission.Delete || (markedForEviction(updated) && !markedForEviction(pod))
	if !evicts || s.mayBeTainted(ctx, pod.Spec.NodeName) {
		return nil
	}
	return apierrors.NewConflict(a.GetResource().GroupResource(), pod.Name, errors.New("the pod is on no node with a NoExecute taint"))
}

// mayBeTainted reads no cache, because the controller gives up within 50 ms and a cache can be later than that.
func (s spareSuccessor) mayBeTainted(ctx context.Context, name string) bool {
	if name == "" {
		return false
	}
	node, err := s.nodes.Get(ctx, name, metav1.GetOptions{})
	return err != nil || slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Effect == corev1.TaintEffectNoExecute })
}

func markedForEviction(pod *core.Pod) bool {
	return pod != nil && slices.ContainsFunc(pod.Status.Conditions, func(c core.PodCondition) bool {
		return c.Type == core.DisruptionTarget && c.Status == core.ConditionTrue
	})
}
