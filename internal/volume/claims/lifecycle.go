package claims

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// resize grows the volume of a claim that asks for more, and leaves the file system to the kubelet.
func (p *pass) resize(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	request := claim.Spec.Resources.Requests.Storage()
	pv := p.replicated(claim)
	if pv == nil || claim.Status.Phase != corev1.ClaimBound || request.Cmp(*claim.Status.Capacity.Storage()) <= 0 {
		return nil
	}
	if request.Cmp(*pv.Spec.Capacity.Storage()) > 0 {
		size, err := p.Site.Grow(ctx, Handle(pv), requestOf(claim))
		if err != nil {
			return err
		}
		pv = pv.DeepCopy()
		pv.Spec.Capacity[corev1.ResourceStorage] = *resource.NewQuantity(size, resource.BinarySI)
		if _, err := p.Client.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("set the capacity of the PersistentVolume: %w", err)
		}
	}
	if _, handedOver := claim.Status.AllocatedResourceStatuses[corev1.ResourceStorage]; handedOver && claim.Status.AllocatedResources.Storage().Cmp(*request) >= 0 {
		return nil
	}
	claim = claim.DeepCopy()
	claim.Status.AllocatedResources = corev1.ResourceList{corev1.ResourceStorage: *request}
	claim.Status.AllocatedResourceStatuses = map[corev1.ResourceName]corev1.ClaimResourceStatus{
		corev1.ResourceStorage: corev1.PersistentVolumeClaimNodeResizePending,
	}
	const pending = corev1.PersistentVolumeClaimFileSystemResizePending
	claim.Status.Conditions = append(
		slices.DeleteFunc(claim.Status.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool { return c.Type == pending }),
		corev1.PersistentVolumeClaimCondition{
			Type: pending, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now(),
			Message: "The volume has grown. Its file system follows as soon as a pod has it mounted.",
		})
	_, err := p.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).UpdateStatus(ctx, claim, metav1.UpdateOptions{})
	return err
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
