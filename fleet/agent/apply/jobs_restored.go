package apply

import (
	"context"
	"fmt"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// restoreController is the spec.managedBy of a Job that had completed before a restore. Kubernetes starts no pod for a
// Job that names another controller.
const restoreController = "fleet.atoll.dev/restore"

// RunOf names a Job and its content. The name is the same in any cluster and namespace.
func RunOf(job *unstructured.Unstructured) string {
	return job.GetName() + "@" + job.GetAnnotations()[annotationRun]
}

// IsComplete reports whether a live Job has succeeded.
func IsComplete(job *unstructured.Unstructured) bool {
	return health.Judge(cluster.RefOf(job), job).State == wire.StateHealthy
}

// CanComplete is false for a Job that is suspended, or that another controller runs.
func CanComplete(job *unstructured.Unstructured) bool {
	suspended, _, _ := unstructured.NestedBool(job.Object, "spec", "suspend")
	return !suspended && managerOf(job) == ""
}

func managerOf(job *unstructured.Unstructured) string {
	manager, _, _ := unstructured.NestedString(job.Object, "spec", "managedBy")
	return manager
}

// Complete puts a Job into the cluster as one that has succeeded, without running it. Leaving the Job out would not do:
// health rules and init containers wait for it, and later releases and backups learn from it that it has run.
// A live Job is kept if it has the same values for RunOf and the given annotations, and has succeeded.
func Complete(ctx context.Context, c *cluster.Cluster, job *unstructured.Unstructured, annotations ...string) error {
	live, err := c.Get(ctx, job.GroupVersionKind(), job.GetNamespace(), job.GetName())
	if err != nil {
		return err
	}
	same := live != nil && live.GetDeletionTimestamp() == nil && RunOf(live) == RunOf(job)
	for _, key := range annotations {
		same = same && live.GetAnnotations()[key] == job.GetAnnotations()[key]
	}
	if same && IsComplete(live) {
		return nil
	}
	if !same || managerOf(live) != restoreController {
		if live, err = createIdle(ctx, c, job, live); err != nil {
			return err
		}
	}
	var typed batchv1.Job
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(live.Object, &typed); err != nil {
		return fmt.Errorf("read %s: %w", cluster.RefOf(job), err)
	}
	typed.Status = completedStatus(typed.Spec, metav1.Now())
	if err := c.Site().Client.Status().Update(ctx, &typed); err != nil { // a team may not write a status
		return fmt.Errorf("mark %s as completed: %w", cluster.RefOf(job), err)
	}
	return nil
}

// createIdle creates a Job that nothing runs, in place of live, which may be nil.
func createIdle(ctx context.Context, c *cluster.Cluster, job, live *unstructured.Unstructured) (*unstructured.Unstructured, error) {
	if live != nil {
		if err := displace(ctx, c, []*unstructured.Unstructured{live}); err != nil {
			return nil, err
		}
	}
	idle := job.DeepCopy()
	err := unstructured.SetNestedField(idle.Object, restoreController, "spec", "managedBy")
	if err == nil { // under the agent's own field manager, the next apply would try to remove the field
		err = c.Client.Create(ctx, idle, client.FieldOwner("atoll-recovery"))
	}
	if err != nil {
		return nil, fmt.Errorf("create %s: %w", cluster.RefOf(job), err)
	}
	return idle, nil
}

func completedStatus(spec batchv1.JobSpec, now metav1.Time) batchv1.JobStatus {
	status := batchv1.JobStatus{StartTime: &now, CompletionTime: &now, Succeeded: 1}
	if spec.Completions != nil {
		status.Succeeded = *spec.Completions
	}
	for _, kind := range []batchv1.JobConditionType{batchv1.JobSuccessCriteriaMet, batchv1.JobComplete} {
		status.Conditions = append(status.Conditions, batchv1.JobCondition{
			Type: kind, Status: corev1.ConditionTrue, LastProbeTime: now, LastTransitionTime: now,
			Reason: "Restored", Message: "the Job had completed before the backup from which the site was restored",
		})
	}
	return status
}
