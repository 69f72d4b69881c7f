package controllers

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/pkg/trade/podowner"
)

// workload names the owner of a pod, or a bare pod.
type workload struct{ kind, namespace, name string }

type workloadPod struct {
	*corev1.Pod
	workload workload
	need     need.Value
}

func (p *tradeFirst) describe(pod *corev1.Pod) workloadPod {
	kind, name := podowner.Of(pod)
	return workloadPod{Pod: pod, workload: workload{kind, pod.Namespace, name}, need: p.index.Of(pod)}
}

// mayPreempt is false until the caches have synced, because needed pods would look unlabelled. A team's whole namespace
// is excluded, because a team's pod could name a workload of the platform as its owner.
func (p *tradeFirst) mayPreempt(pod *corev1.Pod) bool {
	return p.index.Synced() && pod.Spec.PriorityClassName == "" && !p.index.OfTeam(pod.Namespace) && p.index.Of(pod) == need.Needed
}
