package snapshots

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
)

const snapshotFinalizer = "snapshot.storage.kubernetes.io/volumesnapshot-bound-protection"

// refusal is a problem that a snapshot's status shows, unlike a failed request, which is only repeated.
type refusal struct {
	error
	// ours means that the snapshot is known to be this driver's. Otherwise another controller may be serving it.
	ours bool
}

func (r refusal) Unwrap() error { return r.error }

func refuse(ours bool, try, format string, args ...any) error {
	return refusal{remedy.Wrap(fmt.Errorf(format, args...), "%s", try), ours}
}

// errOtherDriver ends the work on a snapshot that is certainly another controller's.
var errOtherDriver = errors.New("the snapshot belongs to another driver")

func contentNameOf(snapshot *snapshotv1.VolumeSnapshot) string {
	return ptr.Deref(snapshot.Spec.Source.VolumeSnapshotContentName, "snapcontent-"+string(snapshot.UID))
}

// bound reports whether a content names the snapshot. This is what keeps a snapshot's data in its namespace.
func bound(content *snapshotv1.VolumeSnapshotContent, snapshot *snapshotv1.VolumeSnapshot) bool {
	ref := content.Spec.VolumeSnapshotRef
	return ref.Namespace == snapshot.Namespace && ref.Name == snapshot.Name && ref.UID == snapshot.UID
}

func (p *pass) reconcileSnapshot(ctx context.Context, snapshot *snapshotv1.VolumeSnapshot) error {
	if snapshot.DeletionTimestamp != nil {
		return p.deleteSnapshot(ctx, snapshot)
	}
	old := ptr.Deref(snapshot.Status, snapshotv1.VolumeSnapshotStatus{})
	status := old
	content, err := p.bind(ctx, snapshot)
	refused, isRefusal := errors.AsType[refusal](err)
	switch {
	case errors.Is(err, errOtherDriver):
		return nil
	case isRefusal && (refused.ours || !p.foreign):
		p.waiting = true
		status.ReadyToUse, status.Error = new(false), statusError(old.Error, err)
	case err != nil:
		return err
	default:
		status = snapshotStatus(old, content)
	}
	if equality.Semantic.DeepEqual(old, status) {
		return nil
	}
	return p.snapshots(snapshot.Namespace).set(ctx, snapshot, "/status", status, "status")
}

func snapshotStatus(status snapshotv1.VolumeSnapshotStatus, content *snapshotv1.VolumeSnapshotContent) snapshotv1.VolumeSnapshotStatus {
	from := ptr.Deref(content.Status, snapshotv1.VolumeSnapshotContentStatus{})
	status.BoundVolumeSnapshotContentName = &content.Name
	status.ReadyToUse, status.Error = new(ptr.Deref(from.ReadyToUse, false)), from.Error
	if from.CreationTime != nil {
		status.CreationTime = new(metav1.NewTime(time.Unix(0, *from.CreationTime).Truncate(time.Second)))
	}
	if from.RestoreSize != nil {
		status.RestoreSize = resource.NewQuantity(*from.RestoreSize, resource.BinarySI)
	}
	return status
}

// bind returns the content of a snapshot. It creates the content of a new snapshot, and claims a pre-provisioned one.
func (p *pass) bind(ctx context.Context, snapshot *snapshotv1.VolumeSnapshot) (*snapshotv1.VolumeSnapshotContent, error) {
	name := contentNameOf(snapshot)
	content, err := p.knownContent[name], error(nil)
	if content == nil {
		content, err = p.contents().get(ctx, name)
	}
	wasBound := snapshot.Status != nil && snapshot.Status.BoundVolumeSnapshotContentName != nil
	switch {
	case apierrors.IsNotFound(err) && !wasBound && snapshot.Spec.Source.PersistentVolumeClaimName != nil:
		return p.createContent(ctx, snapshot)
	case apierrors.IsNotFound(err):
		return nil, refuse(false, "create it, or delete this snapshot", "the VolumeSnapshotContent %s does not exist", name)
	case err != nil:
		return nil, err
	case content.Spec.Driver != api.DriverName:
		return nil, errOtherDriver
	}
	ref := &content.Spec.VolumeSnapshotRef
	if ref.UID == "" && ref.Namespace == snapshot.Namespace && ref.Name == snapshot.Name && content.DeletionTimestamp == nil {
		if err := p.contents().set(ctx, content, "/spec/volumeSnapshotRef/uid", snapshot.UID); err != nil {
			return nil, err
		}
		ref.UID = snapshot.UID
	}
	if !bound(content, snapshot) {
		return nil, refuse(true, "create a VolumeSnapshotContent whose volumeSnapshotRef has this snapshot's namespace and name, and no uid",
			"the VolumeSnapshotContent %s belongs to another snapshot", name)
	}
	return content, p.snapshots(snapshot.Namespace).addFinalizer(ctx, snapshot, snapshotFinalizer)
}

func (p *pass) createContent(ctx context.Context, snapshot *snapshotv1.VolumeSnapshot) (*snapshotv1.VolumeSnapshotContent, error) {
	handle, err := p.sourceHandle(snapshot.Namespace, *snapshot.Spec.Source.PersistentVolumeClaimName)
	if err != nil {
		return nil, err
	}
	class, err := p.classOf(ctx, snapshot)
	if err != nil {
		return nil, err
	}
	claim, err := p.Claims.PersistentVolumeClaims(snapshot.Namespace).Get(*snapshot.Spec.Source.PersistentVolumeClaimName)
	if err == nil {
		err = p.checkQuota(ctx, claim, chargeOfClaim(claim))
	}
	if errors.Is(err, api.ErrNoSpace) {
		return nil, refusal{err, true}
	} else if err != nil {
		return nil, err
	}
	snapshots := p.snapshots(snapshot.Namespace)
	if snapshot.Spec.VolumeSnapshotClassName == nil {
		if err := snapshots.set(ctx, snapshot, "/spec/volumeSnapshotClassName", class.Name); err != nil {
			return nil, err
		}
	}
	if err := snapshots.addFinalizer(ctx, snapshot, snapshotFinalizer); err != nil {
		return nil, err
	}
	return p.contents().create(ctx, &snapshotv1.VolumeSnapshotContent{
		TypeMeta: typeOf("VolumeSnapshotContent"),
		ObjectMeta: metav1.ObjectMeta{
			Name: contentNameOf(snapshot), Finalizers: []string{contentFinalizer}, Annotations: chargeOfClaim(claim).annotations(),
		},
		Spec: snapshotv1.VolumeSnapshotContentSpec{
			VolumeSnapshotRef: corev1.ObjectReference{
				APIVersion: snapshot.APIVersion, Kind: snapshot.Kind, Namespace: snapshot.Namespace, Name: snapshot.Name, UID: snapshot.UID,
			},
			Driver: api.DriverName, DeletionPolicy: class.DeletionPolicy, VolumeSnapshotClassName: &class.Name,
			Source:           snapshotv1.VolumeSnapshotContentSource{VolumeHandle: &handle},
			SourceVolumeMode: new(corev1.PersistentVolumeFilesystem),
		},
	})
}

// sourceHandle returns the ID of the replicated volume that a claim is bound to.
func (p *pass) sourceHandle(namespace, name string) (string, error) {
	claim, err := p.Claims.PersistentVolumeClaims(namespace).Get(name)
	if err != nil { // a lister knows no other error
		return "", refuse(false, "name a claim in the snapshot's namespace", "the claim %q does not exist", name)
	}
	pv, err := p.Volumes.Get(claim.Spec.VolumeName)
	switch {
	case err != nil || pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.UID != claim.UID:
		return "", refuse(false, "start a pod that uses the claim; the snapshot is taken once the claim is bound",
			"the claim %s is not bound to a volume", name)
	case pv.Spec.CSI == nil:
		return "", refuse(false, fmt.Sprintf("move the claim with `atoll volume migrate %s/%s`", namespace, name),
			"the claim %s is not a replicated volume", name)
	case pv.Spec.CSI.Driver != api.DriverName:
		return "", errOtherDriver
	}
	return pv.Spec.CSI.VolumeHandle, nil
}

func (p *pass) classOf(ctx context.Context, snapshot *snapshotv1.VolumeSnapshot) (*snapshotv1.VolumeSnapshotClass, error) {
	classes, err := p.classes().list(ctx)
	if err != nil {
		return nil, err
	}
	named := snapshot.Spec.VolumeSnapshotClassName
	classes = slices.DeleteFunc(classes, func(class *snapshotv1.VolumeSnapshotClass) bool {
		if named != nil {
			return class.Driver != api.DriverName || class.Name != *named
		}
		return class.Driver != api.DriverName || class.Annotations[defaultAnnotation] != "true"
	})
	const try = "set volumeSnapshotClassName to a class of that driver; `kubectl get volumesnapshotclass` lists them"
	switch {
	case len(classes) != 1 && named != nil:
		return nil, refuse(true, try, "the driver %s has no VolumeSnapshotClass %q", api.DriverName, *named)
	case len(classes) != 1:
		return nil, refuse(true, try, "the driver %s has %d default VolumeSnapshotClasses", api.DriverName, len(classes))
	case len(classes[0].Parameters) > 0:
		return nil, refuse(true, "remove them", "the VolumeSnapshotClass %s has parameters, and the driver takes none", classes[0].Name)
	}
	return classes[0], nil
}

func (p *pass) deleteSnapshot(ctx context.Context, snapshot *snapshotv1.VolumeSnapshot) error {
	if !slices.Contains(snapshot.Finalizers, snapshotFinalizer) {
		return nil
	}
	content, err := p.contents().get(ctx, contentNameOf(snapshot))
	switch {
	case apierrors.IsNotFound(err):
	case err != nil:
		return err
	case content.Spec.Driver != api.DriverName:
		return nil
	case !bound(content, snapshot):
	case p.restoring(snapshot):
		p.waiting = true
		return nil
	case content.Spec.DeletionPolicy == snapshotv1.VolumeSnapshotContentDelete:
		// The precondition honours a change to Retain up to the last moment.
		err := p.contents().client.Delete(ctx, content.Name, metav1.DeleteOptions{
			Preconditions: &metav1.Preconditions{ResourceVersion: &content.ResourceVersion},
		})
		if err != nil {
			return err
		}
	}
	return p.snapshots(snapshot.Namespace).removeFinalizer(ctx, snapshot, snapshotFinalizer)
}

// restoring reports whether a claim still waits to be filled from a snapshot that is ready.
func (p *pass) restoring(snapshot *snapshotv1.VolumeSnapshot) bool {
	if snapshot.Status == nil || !ptr.Deref(snapshot.Status.ReadyToUse, false) {
		return false
	}
	claims, _ := p.Claims.PersistentVolumeClaims(snapshot.Namespace).List(labels.Everything()) // a lister cannot fail
	return slices.ContainsFunc(claims, func(claim *corev1.PersistentVolumeClaim) bool {
		from := claim.Spec.DataSource // the API server copies a dataSourceRef of the same namespace to this field
		return claim.Spec.VolumeName == "" && claim.DeletionTimestamp == nil && from != nil &&
			ptr.Deref(from.APIGroup, "") == snapshotv1.GroupName && from.Kind == "VolumeSnapshot" && from.Name == snapshot.Name
	})
}
