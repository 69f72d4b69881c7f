package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	scheduling "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/klog/v2"
	"k8s.io/kubectl/pkg/util/podutils"
)

const writeTimeout = 3 * time.Second

// do carries a task out, on the version of the Node on which it was decided. Everything may be done twice.
func (c *Controller) do(ctx context.Context, t task, node *corev1.Node) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	m := marksOf(node)
	if t.step.action != "" {
		err := c.patchNode(ctx, node.Name, types.MergePatchType, t.step.to.patch(node))
		if apierrors.IsConflict(err) {
			return nil // the next round decides on the new version
		}
		if err != nil {
			return fmt.Errorf("%s: %w", t.step.action, err)
		}
		m = t.step.to
		c.log.Info("fail-over", "action", t.step.action, "node", node.Name, "why", t.step.why)
	}
	if !t.unroute && !t.giveUp && m.mark.Order.ID == "" {
		return nil
	}
	var claimed, rest, unready []func() error
	if t.unroute && t.giveUp {
		rest = append(rest, func() error { return c.markUnknown(ctx, node.Name) })
	}
	pods, _ := c.pods.List(labels.Everything()) // listers do not fail
	for _, p := range pods {
		if p.Spec.NodeName != node.Name {
			continue
		}
		if remove, atOnce := m.removes(p, t); remove && hasClaim(p) {
			claimed = append(claimed, func() error { return c.remove(ctx, p, atOnce) })
		} else if remove {
			rest = append(rest, func() error { return c.remove(ctx, p, atOnce) })
		}
		if t.unroute && podutils.IsPodReady(p) {
			unready = append(unready, func() error { return c.markNotReady(ctx, p) })
		}
	}
	// A database takes longest to replace, and has no second pod. Pods that are gone by the end need no mark.
	return inTurn(claimed, rest, unready)
}

func hasClaim(p *corev1.Pod) bool {
	return slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.PersistentVolumeClaim != nil })
}

// inTurn makes the writes of each group at once. A group waits for the one before, but only briefly, because a webhook
// can hold a write up.
func inTurn(groups ...[]func() error) error {
	const headStart = 300 * time.Millisecond
	var all sync.WaitGroup
	errs := make([][]error, len(groups))
	for g, writes := range groups {
		errs[g] = make([]error, len(writes))
		done := make(chan struct{})
		all.Go(func() {
			defer close(done)
			var group sync.WaitGroup
			for i, write := range writes {
				group.Go(func() { errs[g][i] = write() })
			}
			group.Wait()
		})
		select {
		case <-done:
		case <-time.After(headStart):
		}
	}
	all.Wait()
	return errors.Join(slices.Concat(errs...)...)
}

// removes says whether a pod must leave a node with these marks, and whether without waiting for the node's kubelet.
func (m marks) removes(p *corev1.Pod, t task) (remove, atOnce bool) {
	_, static := p.Annotations[corev1.MirrorPodAnnotationKey]
	stopped := m.vacated && slices.Contains(m.mark.Order.Pods, string(p.UID))
	if m.out && t.giveUp && !static && !scheduling.TolerationsTolerateTaint(klog.Background(), p.Spec.Tolerations, new(lostTaint()), false) {
		stopped = true
	}
	leaves := slices.Contains(m.mark.Leaving, string(p.UID))
	if leaves && t.overdue && !hasClaim(p) { // a foreign volume would be taken from under a pod that may still write
		stopped = true
	}
	if grace := p.DeletionGracePeriodSeconds; grace != nil && *grace == 0 {
		// The API server deletes a pod in two writes. If the request ends between them, only the kubelet or another
		// request finishes it, and this node's kubelet may be gone.
		return len(p.Finalizers) == 0 && (stopped || leaves), true
	}
	// The other pods of StatefulSets that leave are those whose annotation allows them to run twice.
	return stopped || (leaves && p.DeletionTimestamp == nil), stopped || ofStatefulSet(p)
}

func (c *Controller) remove(ctx context.Context, p *corev1.Pod, atOnce bool) error {
	options := metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(p.UID))}
	if atOnce {
		options.GracePeriodSeconds = new(int64(0))
	}
	err := c.cfg.Client.CoreV1().Pods(p.Namespace).Delete(ctx, p.Name, options)
	if err == nil {
		c.log.Info("pod removed", "namespace", p.Namespace, "pod", p.Name, "node", p.Spec.NodeName)
	}
	return unlessReplaced(p, err)
}

// condition is one of a Node or a pod. It has no lastHeartbeatTime, because a new one would count as a sign of life.
type condition struct {
	Type    string                 `json:"type"`
	Status  corev1.ConditionStatus `json:"status"`
	Reason  string                 `json:"reason"`
	Message string                 `json:"message,omitempty"`
	Since   metav1.Time            `json:"lastTransitionTime"`
}

type conditionPatch struct {
	Metadata struct {
		UID types.UID `json:"uid"`
	} `json:"metadata,omitzero"`
	Status struct {
		Conditions []condition `json:"conditions"`
	} `json:"status"`
}

// markUnknown does what upstream does with a node that is silent for too long. Its node controller takes it from there.
func (c *Controller) markUnknown(ctx context.Context, node string) error {
	const why = "it is silent, and the machine does not answer on the LAN"
	var patch conditionPatch
	for _, t := range []corev1.NodeConditionType{corev1.NodeReady, corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure} {
		patch.Status.Conditions = append(patch.Status.Conditions, condition{string(t), corev1.ConditionUnknown, "NodeStatusUnknown", why, metav1.Now()})
	}
	c.log.Info("fail-over", "action", "mark as silent", "node", node, "why", why)
	return c.patchNode(ctx, node, types.StrategicMergePatchType, patch, "status")
}

// markNotReady takes a pod out of its Services. The kubelet undoes that when it is back.
func (c *Controller) markNotReady(ctx context.Context, p *corev1.Pod) error {
	var patch conditionPatch
	patch.Metadata.UID = p.UID
	patch.Status.Conditions = []condition{{Type: string(corev1.PodReady), Status: corev1.ConditionFalse, Reason: "NodeSilent", Since: metav1.Now()}}
	data, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = c.cfg.Client.CoreV1().Pods(p.Namespace).Patch(ctx, p.Name, types.StrategicMergePatchType, data, metav1.PatchOptions{}, "status")
	if apierrors.IsInvalid(err) { // the UID is its successor's
		return nil
	}
	return unlessReplaced(p, err)
}

func unlessReplaced(p *corev1.Pod, err error) error {
	if err == nil || apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	return fmt.Errorf("pod %s/%s: %w", p.Namespace, p.Name, err)
}

func (c *Controller) patchNode(ctx context.Context, name string, kind types.PatchType, patch any, subresources ...string) error {
	data, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = c.cfg.Client.CoreV1().Nodes().Patch(ctx, name, kind, data, metav1.PatchOptions{}, subresources...)
	return err
}
