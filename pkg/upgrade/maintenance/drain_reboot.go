package maintenance

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/atollhq/atoll/internal/contract/operation"
)

// unschedulableAfter is when a replacement pod is taken to fit on no other node.
const unschedulableAfter = 30 * time.Second

// DrainForReboot takes a step in the drain of a cordoned node that will return. The first call has no saved state, and
// only returns one. The drain is complete when a later call waits for nothing.
func DrainForReboot(ctx context.Context, api kubernetes.Interface, node *corev1.Node, nodes []corev1.Node, saved string) (state, waiting string, err error) {
	d, err := NewDrain(ctx, api, node, nodes)
	if err != nil {
		return "", "", err
	}
	if saved == "" {
		d.leave(d.bound)
		text, err := json.Marshal(d.Baseline())
		return string(text), "", err
	}
	var before Baseline
	if err := json.Unmarshal([]byte(saved), &before); err != nil {
		return "", "", err
	}
	d.leave(func(p *corev1.Pod) bool { return !slices.Contains(before.Pods, p.UID) })
	for _, p := range d.Pods {
		if w := workload(&p); before.Ready[w] > 0 && unschedulable(&p) { // as with one replica for each node
			before.Ready[w]--
		}
	}
	waiting, err = d.Step(ctx, before, false)
	return saved, waiting, err
}

// leave hides pods from the drain. They still count as ready.
func (d Drain) leave(stays func(*corev1.Pod) bool) {
	for i := range d.Pods {
		if stays(&d.Pods[i]) {
			d.Pods[i].Spec.NodeName = ""
		}
	}
}

// bound reports whether an eviction would only lose a pod, or lengthen its outage.
func (d Drain) bound(p *corev1.Pod) bool {
	if p.Labels[operation.RunLabel] != "" { // the run has had its time, and an eviction gives it an honest result
		return false
	}
	local := slices.ContainsFunc(claims(p), func(claim string) bool { return slices.Contains(d.LocalClaims, claim) })
	return local || metav1.GetControllerOf(p) == nil || !slices.ContainsFunc(d.nodes, func(n corev1.Node) bool {
		fits, _ := nodeaffinity.GetRequiredNodeAffinity(p).Match(&n) // the API server has validated the selector
		return fits && !n.Spec.Unschedulable
	})
}

func unschedulable(p *corev1.Pod) bool {
	return slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Reason == corev1.PodReasonUnschedulable && time.Since(c.LastTransitionTime.Time) > unschedulableAfter
	})
}
