package claims

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
)

// resize grows the volume of a claim that asks for more, and leaves the file system to the kubelet.
func (p *pass) resize(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	request := claim.Spec.Resources.Requests.Storage()
	pv := p.replicated(claim)
	if pv == nil {
		return nil
	}
	if !claimstatus.Growing(claim) {
		return p.setRefusal(ctx, claim, nil)
	}
	if request.Cmp(*pv.Spec.Capacity.Storage()) > 0 {
		var size int64
		err := p.Admit.check(ctx, claim)
		if err == nil {
			size, err = p.Site.Grow(ctx, Handle(pv), requestOf(claim))
		}
		if errors.Is(err, api.ErrNoSpace) || errors.Is(err, api.ErrSize) {
			return cmp.Or(p.setRefusal(ctx, claim, err), err)
		} else if err != nil {
			return err
		}
		pv = pv.DeepCopy()
		pv.Spec.Capacity[corev1.ResourceStorage] = capacityOf(claim, pv.Spec.StorageClassName, size)
		if _, err := p.Client.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("set the capacity of the PersistentVolume: %w", err)
		}
	}
	if _, handedOver := claim.Status.AllocatedResourceStatuses[corev1.ResourceStorage]; handedOver && claim.Status.AllocatedResources.Storage().Cmp(*request) >= 0 {
		return p.setRefusal(ctx, claim, nil)
	}
	claim = claim.DeepCopy()
	claim.Status.AllocatedResources = corev1.ResourceList{corev1.ResourceStorage: *request}
	claim.Status.AllocatedResourceStatuses = map[corev1.ResourceName]corev1.ClaimResourceStatus{
		corev1.ResourceStorage: corev1.PersistentVolumeClaimNodeResizePending,
	}
	const pending = corev1.PersistentVolumeClaimFileSystemResizePending
	claim.Status.Conditions = append(
		slices.DeleteFunc(claim.Status.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool { return c.Type == pending || isRefusal(c) }),
		corev1.PersistentVolumeClaimCondition{
			Type: pending, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now(),
			Message: "The volume has grown. Its file system follows as soon as a pod has it mounted.",
		})
	_, err := p.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).UpdateStatus(ctx, claim, metav1.UpdateOptions{})
	return err
}

func isRefusal(c corev1.PersistentVolumeClaimCondition) bool {
	return c.Type == corev1.PersistentVolumeClaimControllerResizeError
}

// setRefusal records in a claim why its volume cannot grow, or clears that. It writes once for each request, because
// the cause names the free space, which changes all the time.
func (p *pass) setRefusal(ctx context.Context, claim *corev1.PersistentVolumeClaim, cause error) error {
	if (cause == nil && !slices.ContainsFunc(claim.Status.Conditions, isRefusal)) || (cause != nil && claimstatus.Refusal(claim) != "") {
		return nil
	}
	claim = claim.DeepCopy()
	claim.Status.Conditions = slices.DeleteFunc(claim.Status.Conditions, isRefusal)
	if cause != nil {
		claim.Status.Conditions = append(claim.Status.Conditions, corev1.PersistentVolumeClaimCondition{
			Type: corev1.PersistentVolumeClaimControllerResizeError, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now(),
			Message: claimstatus.RefusalPrefix(claim) + api.Sentence(cause),
		})
	}
	_, err := p.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).UpdateStatus(ctx, claim, metav1.UpdateOptions{})
	return err
}

// ResizeFailure says why a claim has less than it asks for, or returns nil.
func (o Objects) ResizeFailure(namespace, name string) *api.Problem {
	claim, err := o.Claims.PersistentVolumeClaims(namespace).Get(name)
	if err != nil {
		return nil
	}
	cause, try, _ := strings.Cut(claimstatus.ResizeFailure(claim), "; try: ")
	if cause == "" {
		return nil
	}
	return &api.Problem{Cause: cause, Remedy: cmp.Or(try, "restart the pods that use the claim")}
}

// reclaim deletes a released volume whose policy is Delete, and keeps the finalizer in step with the policy.
func (p *pass) reclaim(ctx context.Context, pv *corev1.PersistentVolume) (err error) {
	if Handle(pv) == "" || pv.Annotations[provisionedBy] != pv.Spec.CSI.Driver {
		return nil
	}
	volumes := p.Client.CoreV1().PersistentVolumes()
	deletes := pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete
	guarded := slices.Contains(pv.Finalizers, deleteFinalizer)
	switch {
	case deletes && pv.Status.Phase == corev1.VolumeReleased:
		// The precondition proves that the cache is current: the policy may just have become Retain.
		if pv.DeletionTimestamp == nil {
			if !guarded {
				return p.setFinalizer(ctx, pv, true)
			}
			return volumes.Delete(ctx, pv.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &pv.UID, ResourceVersion: &pv.ResourceVersion}})
		}
		if !guarded {
			return nil
		}
		if now, err := volumes.Get(ctx, pv.Name, metav1.GetOptions{}); err != nil || now.ResourceVersion != pv.ResourceVersion {
			return err
		}
		if err := p.Site.Delete(ctx, Handle(pv)); err != nil {
			return err
		}
		return p.setFinalizer(ctx, pv, false)
	case pv.DeletionTimestamp != nil:
		// An unbound volume is never released. Its data stays, and `atoll volume list` shows it without a claim.
		if guarded && (!deletes || pv.Status.Phase == corev1.VolumeAvailable) {
			return p.setFinalizer(ctx, pv, false)
		}
	case deletes != guarded:
		return p.setFinalizer(ctx, pv, deletes)
	}
	return nil
}

func (p *pass) setFinalizer(ctx context.Context, pv *corev1.PersistentVolume, present bool) error {
	pv = pv.DeepCopy()
	pv.Finalizers = slices.DeleteFunc(pv.Finalizers, func(f string) bool { return f == deleteFinalizer })
	if present {
		pv.Finalizers = append(pv.Finalizers, deleteFinalizer)
	}
	_, err := p.Client.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{})
	return err
}
