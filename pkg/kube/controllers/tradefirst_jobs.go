package controllers

import (
	"context"
	"fmt"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"
)

// untrackJobPod keeps a displacement from using up an attempt of the victim's Job, and reports whether it changed the
// pod. The Job controller counts only pods with its finalizer, and replaces the others. A podFailurePolicy cannot do
// this: it is immutable, and not allowed with the restart policy OnFailure.
//
// The finalizer must go before the deletion, which the Job controller counts at once. After a crash between the two the
// pod's result is not counted, and the Job runs once more.
func (p *tradeFirst) untrackJobPod(ctx context.Context, victim *corev1.Pod) (untracked bool, err error) {
	i := slices.Index(victim.Finalizers, batchv1.JobTrackingFinalizer)
	if i < 0 || victim.DeletionTimestamp != nil {
		return false, nil
	}
	// The tests protect the result of a pod that has finished since the scheduler saw it.
	patch := fmt.Sprintf(`[
		{"op": "test", "path": "/metadata/uid", "value": %q},
		{"op": "test", "path": "/status/phase", "value": %q},
		{"op": "test", "path": "/metadata/finalizers/%[3]d", "value": %[4]q},
		{"op": "remove", "path": "/metadata/finalizers/%[3]d"}
	]`, victim.UID, victim.Status.Phase, i, batchv1.JobTrackingFinalizer)
	err = p.patchMetadata(ctx, victim, types.JSONPatchType, patch)
	if err != nil {
		return false, fmt.Errorf("exempt pod %s from its Job's backoff limit: %w", klog.KObj(victim), err)
	}
	return true, nil
}

// trackJobPod undoes untrackJobPod for a pod that was not displaced after all, so that its result counts.
func (p *tradeFirst) trackJobPod(ctx context.Context, pod *corev1.Pod) error {
	// The displacement may have failed because the scheduler is stopping.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	patch := fmt.Sprintf(`{"metadata": {"uid": %q, "finalizers": [%q]}}`, pod.UID, batchv1.JobTrackingFinalizer)
	err := p.patchMetadata(ctx, pod, types.StrategicMergePatchType, patch)
	if err != nil {
		return fmt.Errorf("restore the Job's finalizer on pod %s: %w", klog.KObj(pod), err)
	}
	return nil
}

// patchMetadata uses the status subresource, which accepts finalizers, so the scheduler needs no right to change a
// pod's spec. A pod that is gone is no error.
func (p *tradeFirst) patchMetadata(ctx context.Context, pod *corev1.Pod, kind types.PatchType, patch string) error {
	pods := p.handle.ClientSet().CoreV1().Pods(pod.Namespace)
	_, err := pods.Patch(ctx, pod.Name, kind, []byte(patch), metav1.PatchOptions{}, "status")
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
