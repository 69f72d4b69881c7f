package health

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Fault ranks what is wrong with a container.
type Fault int

// The faults, the clearest last.
const (
	NoFault   Fault = iota
	Running         // a fault only in a hook that has missed its deadline
	Restarted       // is ready now, and was restarted a short while ago
	NotReady
	Crashed
)

// recentRestart is twice the longest pause of a crash loop.
const recentRestart = 10 * time.Minute

// Culprit is the container whose log is most likely to explain a failure.
type Culprit struct {
	Fault                     Fault
	Namespace, Pod, Container string
	Previous                  bool // the run before the present one has failed
}

// FindCulprit looks at the pods of workloads. Objects that cannot be read are passed over.
func FindCulprit(ctx context.Context, c *cluster.Cluster, refs []cluster.Ref) Culprit {
	var pods []corev1.Pod
	for _, r := range refs {
		if !r.HasPods() && r.GroupKind() != "/Pod" {
			continue
		}
		if live, err := c.Get(ctx, r.GVK(), r.Namespace, r.Name); err == nil && live != nil {
			pods = append(pods, podsOf(ctx, c, live)...)
		}
	}
	return culpritAmong(pods, time.Now())
}

// podsOf returns a workload's pods, or the object itself if it is a pod.
func podsOf(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured) []corev1.Pod {
	if o.GetKind() == "Pod" {
		pods := make([]corev1.Pod, 1)
		_ = runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &pods[0]) // the API server has accepted it
		return pods
	}
	if cluster.IsJob(o) && Judge(cluster.RefOf(o), o).State == wire.StateHealthy { // its failed attempts are over
		return nil
	}
	pods, _ := selectedPods(ctx, c, o)
	return pods.Items
}

// culpritAmong prefers the newest pod, because those of the previous release may still be there.
func culpritAmong(pods []corev1.Pod, now time.Time) (worst Culprit) {
	slices.SortStableFunc(pods, func(a, b corev1.Pod) int { return b.CreationTimestamp.Compare(a.CreationTimestamp.Time) })
	for i := range pods {
		p := &pods[i]
		if p.DeletionTimestamp != nil {
			continue
		}
		for _, status := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
			if fault, previous := faultOf(&status, now); fault > worst.Fault {
				worst = Culprit{fault, p.Namespace, p.Name, status.Name, previous}
			}
		}
	}
	return worst
}

func faultOf(c *corev1.ContainerStatus, now time.Time) (fault Fault, previous bool) {
	ended, last := c.State.Terminated, c.LastTerminationState.Terminated
	restarted := last != nil && now.Sub(last.FinishedAt.Time) < recentRestart
	switch {
	case ended != nil && (ended.ExitCode != 0 || (restarted && !c.Ready)):
		return Crashed, false
	case ended != nil:
		return NoFault, false
	case last != nil && c.State.Waiting != nil, restarted && !c.Ready:
		return Crashed, true
	case c.State.Running == nil:
		return NoFault, false
	case restarted:
		return Restarted, true
	case !c.Ready:
		return NotReady, false
	}
	return Running, false
}
