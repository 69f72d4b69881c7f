package health

import (
	"context"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
)

// Interrupts reports whether an object that is not healthy yet may be out of service, or be migrating data. The pods
// of a custom resource are unknown, so such an object counts.
func Interrupts(ctx context.Context, c *cluster.Cluster, r cluster.Ref) bool {
	if !r.Rolls() {
		custom := strings.Contains(r.Group, ".") && !strings.HasSuffix(r.Group, "k8s.io")
		return custom || r.HasPods() || r.GroupKind() == "/Pod"
	}
	live, err := c.Get(ctx, r.GVK(), r.Namespace, r.Name)
	if err != nil || live == nil {
		return true
	}
	return replacedAllReady(live)
}

// replacedAllReady reports whether a workload has no ready pod because of its update. If a Deployment still has
// earlier pods and those are not ready either, something else has broken them, such as another owner's NetworkPolicy.
func replacedAllReady(workload *unstructured.Unstructured) bool {
	count := func(field string) int64 {
		n, _, _ := unstructured.NestedInt64(workload.Object, "status", field)
		return n
	}
	earlier := workload.GetKind() == "Deployment" && count("replicas") > count("updatedReplicas")
	return count("readyReplicas")+count("numberReady") == 0 && !earlier
}

// Crashes reports whether a container of a workload's present template fails. The pods that are being replaced do not
// count: during a rollback, those are expected to fail.
func Crashes(ctx context.Context, c *cluster.Cluster, r cluster.Ref) bool {
	if !r.Rolls() {
		return false
	}
	live, err := c.Get(ctx, r.GVK(), r.Namespace, r.Name)
	if err != nil || live == nil || !isObserved(live) {
		return false
	}
	pods, _ := selectedPods(ctx, c, live)
	return slices.ContainsFunc(pods.Items, func(p corev1.Pod) bool {
		containers := slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses)
		return p.DeletionTimestamp == nil && slices.ContainsFunc(containers, containerFails) && isUpToDate(ctx, c, live, &p)
	})
}

func containerFails(c corev1.ContainerStatus) bool {
	if w := c.State.Waiting; w != nil {
		return slices.Contains([]string{"CrashLoopBackOff", "CreateContainerConfigError", "RunContainerError"}, w.Reason)
	}
	ended := c.State.Terminated
	if ended == nil && !c.Ready {
		ended = c.LastTerminationState.Terminated
	}
	return ended != nil && ended.ExitCode != 0 && !strings.HasSuffix(ended.Reason, "Unknown") // as after a power cut
}

// isUpToDate reports whether a pod was made from its workload's present template.
func isUpToDate(ctx context.Context, c *cluster.Cluster, workload *unstructured.Unstructured, p *corev1.Pod) bool {
	switch workload.GetKind() {
	case "StatefulSet":
		revision, _, _ := unstructured.NestedString(workload.Object, "status", "updateRevision")
		return p.Labels[appsv1.StatefulSetRevisionLabel] == revision
	case "DaemonSet":
		return p.Labels["pod-template-generation"] == workload.GetAnnotations()["deprecated.daemonset.template.generation"]
	}
	owner := metav1.GetControllerOf(p)
	if owner == nil {
		return false
	}
	const revision = "deployment.kubernetes.io/revision"
	var set appsv1.ReplicaSet
	err := c.Client.Get(ctx, client.ObjectKey{Namespace: p.Namespace, Name: owner.Name}, &set)
	return err == nil && set.Annotations[revision] == workload.GetAnnotations()[revision]
}
