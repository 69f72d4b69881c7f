package health

import (
	"context"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
)

// interrupts reports whether an object that is not healthy yet may be out of service, or be migrating data. The pods
// of a custom resource are unknown, so such an object counts.
func interrupts(r cluster.Ref, live *unstructured.Unstructured) bool {
	if !r.Rolls() {
		custom := strings.Contains(r.Group, ".") && !strings.HasSuffix(r.Group, "k8s.io")
		return custom || r.HasPods() || r.GroupKind() == "/Pod"
	}
	return live == nil || replacedAllReady(live)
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

const deploymentRevision = "deployment.kubernetes.io/revision"

// isUpToDate reports whether a pod was made from its workload's present template.
func isUpToDate(ctx context.Context, c *cluster.Cluster, workload *unstructured.Unstructured, p *corev1.Pod) bool {
	switch workload.GetKind() {
	case "Job", "Pod":
		return true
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
	var set appsv1.ReplicaSet
	err := c.Client.Get(ctx, client.ObjectKey{Namespace: p.Namespace, Name: owner.Name}, &set)
	return err == nil && set.Annotations[deploymentRevision] == workload.GetAnnotations()[deploymentRevision]
}
