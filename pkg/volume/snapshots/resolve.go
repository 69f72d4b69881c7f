package snapshots

import (
	"context"
	"fmt"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
)

// Resolve is the api.Resolver for claims whose data source is a VolumeSnapshot. It needs only Client and Site.
func (c *Controller) Resolve(ctx context.Context, claim api.Claim) (*api.Source, int64, error) {
	from := claim.DataSource
	if from == nil || from.APIGroup != snapshotv1.GroupName || from.Kind != "VolumeSnapshot" {
		return nil, 0, nil
	}
	// The API's error is not wrapped, because callers take "not found" for a stale cache and stay silent about it.
	snapshot, err := c.snapshots(claim.Namespace).get(ctx, from.Name)
	if apierrors.IsNotFound(err) {
		return nil, 0, remedy.Wrap(fmt.Errorf("the VolumeSnapshot %s/%s does not exist", claim.Namespace, from.Name),
			"create the claim in the namespace of its snapshot")
	} else if err != nil {
		return nil, 0, err
	}
	notReady := remedy.Wrap(fmt.Errorf("the VolumeSnapshot %s is not ready", from.Name),
		"wait, or see why with `kubectl describe volumesnapshot -n %s %s`", claim.Namespace, from.Name)
	content, err := c.contents().get(ctx, contentNameOf(snapshot))
	switch {
	case apierrors.IsNotFound(err):
		return nil, 0, notReady
	case err != nil:
		return nil, 0, err
	case !bound(content, snapshot) || content.Status == nil || !ptr.Deref(content.Status.ReadyToUse, false):
		return nil, 0, notReady
	case content.Spec.Driver != api.DriverName:
		return nil, 0, remedy.Wrap(fmt.Errorf("the VolumeSnapshot %s belongs to the driver %s", from.Name, content.Spec.Driver),
			"restore it into a StorageClass of that driver")
	}
	volume, err := c.Site.Get(ctx, handleOf(content))
	if err != nil {
		return nil, 0, fmt.Errorf("find the content of the VolumeSnapshot %s: %w", from.Name, err)
	}
	return &api.Source{Volume: volume.ID}, volume.SizeBytes, nil
}
