package snapshots

import (
	"context"
	"errors"
	"fmt"
	"slices"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
)

const contentFinalizer = "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"

// handleOf returns the ID of the volume that holds a content, or will hold it.
func handleOf(content *snapshotv1.VolumeSnapshotContent) string {
	if handle := content.Spec.Source.SnapshotHandle; handle != nil {
		return *handle
	}
	if content.Status != nil && content.Status.SnapshotHandle != nil {
		return *content.Status.SnapshotHandle
	}
	return "snapshot-" + string(content.UID)
}

func (p *pass) reconcileContent(ctx context.Context, content *snapshotv1.VolumeSnapshotContent) error {
	if content.DeletionTimestamp != nil {
		return p.deleteContent(ctx, content)
	}
	// The finalizer comes before the volume, which would otherwise outlive a quick deletion.
	if err := p.contents().addFinalizer(ctx, content, contentFinalizer); err != nil {
		return err
	}
	old := ptr.Deref(content.Status, snapshotv1.VolumeSnapshotContentStatus{})
	volume, err := p.volumeOf(ctx, content)
	if err != nil && ptr.Deref(old.ReadyToUse, false) && !errors.Is(err, api.ErrNotFound) {
		return err // an election says nothing about the snapshot
	}
	status := contentStatus(old, volume, err)
	p.waiting = p.waiting || !*status.ReadyToUse
	if equality.Semantic.DeepEqual(old, status) {
		return nil
	}
	if err := p.contents().set(ctx, content, "/status", status, "status"); err != nil {
		return err
	}
	content.Status = &status
	return nil
}

// volumeOf returns a content's volume, and creates the volume the first time. It is never created a second time: the
// snapshot would silently hold later data.
func (p *pass) volumeOf(ctx context.Context, content *snapshotv1.VolumeSnapshotContent) (api.Volume, error) {
	id := handleOf(content)
	volume, err := p.Site.Get(ctx, id)
	source, begun := content.Spec.Source.VolumeHandle, content.Status != nil && content.Status.SnapshotHandle != nil
	switch {
	case errors.Is(err, api.ErrNotFound) && source != nil && !begun:
		return p.Site.Create(ctx, api.Spec{ID: id, Snapshot: true, Source: &api.Source{Volume: *source}})
	case errors.Is(err, api.ErrNotFound), err == nil && !volume.Snapshot:
		return api.Volume{}, remedy.Wrap(api.Errorf(api.ErrNotFound, "the site has no snapshot with the handle %q", id),
			"find the handle with `atoll volume list`, or take a new snapshot")
	}
	return volume, err
}

func contentStatus(old snapshotv1.VolumeSnapshotContentStatus, volume api.Volume, err error) snapshotv1.VolumeSnapshotContentStatus {
	status := old
	status.ReadyToUse = new(err == nil && volume.State != api.Filling && !volume.Lost)
	if err == nil {
		status.SnapshotHandle, status.RestoreSize = &volume.ID, &volume.SizeBytes
	}
	switch {
	case *status.ReadyToUse:
		// Tools let an application write again once the time is set, and a copy that is interrupted freezes anew.
		status.CreationTime = new(volume.Created.UnixNano())
	case err == nil && volume.Problem != nil:
		err = remedy.Wrap(errors.New(volume.Problem.Cause), "%s", volume.Problem.Remedy)
	case err == nil && volume.Lost:
		err = errors.New("no server has a copy of the snapshot")
	}
	status.Error = statusError(old.Error, err)
	return status
}

// statusError keeps the time of an error that goes on, so that the status is written once.
func statusError(old *snapshotv1.VolumeSnapshotError, err error) *snapshotv1.VolumeSnapshotError {
	if err == nil {
		return nil
	}
	message := api.Sentence(err)
	if old != nil && ptr.Deref(old.Message, "") == message {
		return old
	}
	return &snapshotv1.VolumeSnapshotError{Time: new(metav1.Now()), Message: &message}
}

func (p *pass) deleteContent(ctx context.Context, content *snapshotv1.VolumeSnapshotContent) error {
	if !slices.Contains(content.Finalizers, contentFinalizer) {
		return nil
	}
	// As with a PersistentVolume and its claim, a content stays while its snapshot does. A deletion rests on no cache.
	ref := content.Spec.VolumeSnapshotRef
	snapshot, err := p.snapshots(ref.Namespace).get(ctx, ref.Name)
	if err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	if err == nil && snapshot.UID == ref.UID && (snapshot.DeletionTimestamp == nil || p.restoring(snapshot)) {
		return nil
	}
	if content, err = p.contents().get(ctx, content.Name); err != nil || content.DeletionTimestamp == nil {
		return err
	}
	if content.Spec.DeletionPolicy == snapshotv1.VolumeSnapshotContentDelete {
		// A handle is user input, and may name a volume that is in use.
		volume, err := p.Site.Get(ctx, handleOf(content))
		if err == nil && volume.Snapshot {
			err = p.Site.Delete(ctx, volume.ID)
		}
		if err != nil && !errors.Is(err, api.ErrNotFound) {
			return p.reportUndeleted(ctx, content, fmt.Errorf("delete the snapshot: %w", err))
		}
	}
	return p.contents().removeFinalizer(ctx, content, contentFinalizer)
}

func (p *pass) reportUndeleted(ctx context.Context, content *snapshotv1.VolumeSnapshotContent, cause error) error {
	status := ptr.Deref(content.Status, snapshotv1.VolumeSnapshotContentStatus{})
	old := status.Error
	if status.Error = statusError(old, cause); status.Error == old {
		return cause
	}
	return errors.Join(cause, p.contents().set(ctx, content, "/status", status, "status"))
}
