package retire

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
)

// unschedulableAfter is when a replacement pod is taken to fit on no other node.
const unschedulableAfter = 30 * time.Second

// DrainForReboot takes a step in the drain of a cordoned node that will return. The first call has no saved state, and
// only returns one. The drain is complete when a later call waits for nothing.
func (c *Coordinator) DrainForReboot(ctx context.Context, node *corev1.Node, nodes []corev1.Node, saved string) (state, waiting string, err error) {
	pods, podsErr := c.API.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
	volumes, err := c.API.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err := errors.Join(err, podsErr); err != nil {
		return "", "", err
	}
	f := facts{Assessment: Assessment{Pods: pods.Items}, node: node.DeepCopy(), nodes: nodes}
	for _, pv := range volumes.Items {
		if claim := pv.Spec.ClaimRef; claim != nil && f.holds(pv.Spec) {
			f.localClaims = append(f.localClaims, claim.Namespace+"/"+claim.Name)
		}
	}
	if saved == "" {
		f.leave(f.bound)
		text, err := json.Marshal(f.baseline())
		return string(text), "", err
	}
	var before baseline
	if err := json.Unmarshal([]byte(saved), &before); err != nil {
		return "", "", err
	}
	f.leave(func(p *corev1.Pod) bool { return !slices.Contains(before.Pods, p.UID) })
	for _, p := range f.Pods {
		if w := workload(&p); before.Ready[w] > 0 && unschedulable(&p) { // as with one replica for each node
			before.Ready[w]--
		}
	}
	text, err := json.Marshal(before)
	if err != nil {
		return "", "", err
	}
	metav1.SetMetaDataAnnotation(&f.node.ObjectMeta, annotation, string(text)) // of the copy, where drain reads it
	waiting, err = c.drain(ctx, f, false)
	return saved, waiting, err
}

// leave hides pods from the drain. They still count as ready.
func (f facts) leave(stays func(*corev1.Pod) bool) {
	for i := range f.Pods {
		if stays(&f.Pods[i]) {
			f.Pods[i].Spec.NodeName = ""
		}
	}
}

// bound reports whether an eviction would only lose a pod, or lengthen its outage.
func (f facts) bound(p *corev1.Pod) bool {
	local := slices.ContainsFunc(claims(p), func(claim string) bool { return slices.Contains(f.localClaims, claim) })
	return local || metav1.GetControllerOf(p) == nil || !slices.ContainsFunc(f.nodes, func(n corev1.Node) bool {
		fits, _ := nodeaffinity.GetRequiredNodeAffinity(p).Match(&n) // the API server has validated the selector
		return fits && !n.Spec.Unschedulable
	})
}

func unschedulable(p *corev1.Pod) bool {
	return slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Reason == corev1.PodReasonUnschedulable && time.Since(c.LastTransitionTime.Time) > unschedulableAfter
	})
}
