package transfer

import (
	"context"
	"fmt"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

// Annotations of a restored claim: the recovery that made it, and the time of its backup. On a claim that was set aside,
// annotationAside names the claim that had the volume before.
const (
	annotationRecovery = "fleet.atoll.dev/recovery"
	annotationTaken    = annotationRecovery + "-taken"
	annotationAside    = "fleet.atoll.dev/set-aside-from"
	annotationNode     = "volume.kubernetes.io/selected-node"
	annotationMigrated = "atoll.dev/migrated-from"
)

// ClaimState is how far the restore of a claim is.
type ClaimState struct {
	Filled bool
	Taken  time.Time // of the backup that the claim was made from, which an earlier attempt may have chosen
	Aside  string    // the claim that now holds the volume which was there before; empty if there was none
}

// RestoreClaim takes the next step towards a claim that recovery id has filled from its backup. No pod may use the claim.
// node is a server, which stands in for the scheduler's choice.
func RestoreClaim(ctx context.Context, c client.Client, claim Claim, id, node string) (state ClaimState, err error) {
	live := &corev1.PersistentVolumeClaim{}
	err = c.Get(ctx, client.ObjectKey{Namespace: claim.Namespace, Name: claim.Name}, live)
	switch {
	case apierrors.IsNotFound(err):
		if live, err = newClaim(claim, id, node); err == nil {
			err = chooseClass(ctx, c, live)
		}
		if err == nil {
			fitRequest(live, claim.Backup.SizeBytes)
			err = c.Create(ctx, live, client.FieldOwner(fieldManager))
		}
	case err != nil, live.DeletionTimestamp != nil:
	case live.Annotations[annotationRecovery] != id:
		err = setAside(ctx, c, live, id)
	case live.Status.Phase == corev1.ClaimBound:
		if err = requireReplicated(ctx, c, live); err != nil {
			break
		}
		state.Filled, state.Aside = true, asideName(claim.Name, id)
		state.Taken, _ = time.Parse(time.RFC3339, live.Annotations[annotationTaken]) // zero shows as unknown
		if err = c.Get(ctx, client.ObjectKey{Namespace: claim.Namespace, Name: state.Aside}, live); apierrors.IsNotFound(err) {
			state.Aside, err = "", nil
		}
	case live.Annotations[annotationNode] == "": // the provisioner wants another try
		live.Annotations[annotationNode] = node
		err = c.Update(ctx, live, client.FieldOwner(fieldManager))
	}
	if err != nil && !apierrors.IsConflict(err) { // after a conflict with a controller, the next step reads again
		return state, fmt.Errorf("restore claim %s/%s: %w", claim.Namespace, claim.Name, err)
	}
	return state, nil
}

func newClaim(claim Claim, id, node string) (*corev1.PersistentVolumeClaim, error) {
	out := &corev1.PersistentVolumeClaim{Spec: corev1.PersistentVolumeClaimSpec{
		AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}, StorageClassName: new(volumeapi.ClassName),
	}}
	if claim.Object != nil {
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(claim.Object.Object, out); err != nil {
			return nil, err
		}
	}
	out.Namespace, out.Name = claim.Namespace, claim.Name
	metav1.SetMetaDataAnnotation(&out.ObjectMeta, annotationRecovery, id)
	out.Annotations[annotationTaken], out.Annotations[annotationNode] = claim.Backup.Taken.UTC().Format(time.RFC3339), node
	maps.Copy(out.Annotations, claim.Backup.Annotations)
	return out, nil
}

// fitRequest makes a claim large enough for its backup. An automatic volume gets that size whatever the request.
func fitRequest(claim *corev1.PersistentVolumeClaim, sizeBytes int64) {
	if claim.Spec.Resources.Requests.Storage().Value() < sizeBytes && *claim.Spec.StorageClassName != volumeapi.AutomaticClass {
		claim.Spec.Resources.Requests = corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(sizeBytes, resource.BinarySI)}
	}
}

// chooseClass makes sure that the replicated driver provisions a claim, since no other fills it from a backup. A claim
// that was migrated may still name its old class: a StatefulSet creates it again from a template that cannot change.
func chooseClass(ctx context.Context, c client.Client, claim *corev1.PersistentVolumeClaim) error {
	if name := claim.Spec.StorageClassName; name != nil && *name != "" {
		class := storagev1.StorageClass{}
		err := c.Get(ctx, client.ObjectKey{Name: *name}, &class)
		if client.IgnoreNotFound(err) != nil {
			return err
		}
		// An app may bring a class of its own.
		toCome := err != nil && claim.Annotations[annotationMigrated] != *name && *name != volumeapi.AutomaticClass
		if toCome || class.Provisioner == volumeapi.DriverName {
			return nil
		}
	}
	claim.Spec.StorageClassName = new(volumeapi.ClassName)
	return nil
}

// requireReplicated keeps a claim that another driver has bound to an empty volume from counting as restored.
func requireReplicated(ctx context.Context, c client.Client, claim *corev1.PersistentVolumeClaim) error {
	volume := corev1.PersistentVolume{}
	if err := c.Get(ctx, client.ObjectKey{Name: claim.Spec.VolumeName}, &volume); err != nil {
		return err
	}
	if volume.Spec.CSI == nil || volume.Spec.CSI.Driver != volumeapi.DriverName {
		return fmt.Errorf("its volume %s is not a replicated one, so it lacks the backup's data: give class %s the provisioner %s, and delete the claim",
			volume.Name, volume.Spec.StorageClassName, volumeapi.DriverName)
	}
	return nil
}

func asideName(claim, id string) string { return claim[:min(len(claim), 200)] + "-before-" + id }

// setAside frees a claim's name and keeps its volume, which may hold sales that no backup has. The volume goes straight
// from one claim to the other, so it is never released and its reclaim policy never applies.
func setAside(ctx context.Context, c client.Client, old *corev1.PersistentVolumeClaim, id string) error {
	volume := &corev1.PersistentVolume{}
	if old.Spec.VolumeName != "" {
		if err := c.Get(ctx, client.ObjectKey{Name: old.Spec.VolumeName}, volume); client.IgnoreNotFound(err) != nil {
			return err
		}
	}
	if ref := volume.Spec.ClaimRef; ref != nil && ref.UID == old.UID {
		aside := &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Namespace: old.Namespace, Name: asideName(old.Name, id), Annotations: map[string]string{annotationAside: old.Name}},
			Spec:       *old.Spec.DeepCopy(),
		}
		aside.Spec.DataSource, aside.Spec.DataSourceRef = nil, nil
		err := c.Create(ctx, aside, client.FieldOwner(fieldManager))
		if apierrors.IsAlreadyExists(err) {
			err = c.Get(ctx, client.ObjectKeyFromObject(aside), aside)
		}
		if err != nil {
			return err
		}
		if aside.Spec.VolumeName != volume.Name {
			return fmt.Errorf("the claim %s is in the way of volume %s: delete whichever of the two is not needed", aside.Name, volume.Name)
		}
		volume.Spec.ClaimRef = &corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: aside.Namespace, Name: aside.Name, UID: aside.UID}
		if err := c.Update(ctx, volume, client.FieldOwner(fieldManager)); err != nil {
			return err
		}
	}
	// The version guards against a claim that has been bound since it was read.
	return client.IgnoreNotFound(c.Delete(ctx, old, client.Preconditions{UID: &old.UID, ResourceVersion: &old.ResourceVersion}))
}
