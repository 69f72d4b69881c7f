package snapshots

import (
	"context"
	"fmt"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/quantity"
	"github.com/atollhq/atoll/internal/remedy"
)

// A snapshot is a full copy, but Kubernetes counts only claims against a quota. In a team's namespace this file counts
// both. Nothing that exists is deleted: only a new snapshot, a new volume or a larger one has to wait.

// On a content, these record what the snapshot counts, because the claim may later grow or go.
const (
	requestAnnotation = "atoll.dev/source-request"
	classAnnotation   = "atoll.dev/source-class"
)

// charge is the storage of one claim or snapshot.
type charge struct {
	class string
	size  resource.Quantity
}

func chargeOfClaim(claim *corev1.PersistentVolumeClaim) charge {
	return charge{ptr.Deref(claim.Spec.StorageClassName, ""), *claim.Spec.Resources.Requests.Storage()}
}

func (c charge) annotations() map[string]string {
	return map[string]string{requestAnnotation: c.size.String(), classAnnotation: c.class}
}

func chargeOfContent(content *snapshotv1.VolumeSnapshotContent) charge {
	size, err := quantity.Parse(content.Annotations[requestAnnotation])
	if err == nil {
		return charge{content.Annotations[classAnnotation], size}
	}
	// An older version or an administrator has created the content.
	status := ptr.Deref(content.Status, snapshotv1.VolumeSnapshotContentStatus{})
	return charge{api.ClassName, *resource.NewQuantity(ptr.Deref(status.RestoreSize, 0), resource.BinarySI)}
}

// quotaNames returns the entries of a ResourceQuota that limit the charge.
func (c charge) quotaNames() []corev1.ResourceName {
	return []corev1.ResourceName{
		corev1.ResourceRequestsStorage, corev1.ResourceName(c.class + ".storageclass.storage.k8s.io/requests.storage"),
	}
}

func total(charges []charge) corev1.ResourceList {
	sums := corev1.ResourceList{}
	for _, c := range charges {
		for _, name := range c.quotaNames() {
			sum := sums[name]
			sum.Add(c.size)
			sums[name] = sum
		}
	}
	return sums
}

func (c *Controller) quotas(namespace string) kind[corev1.ResourceQuota] {
	return kind[corev1.ResourceQuota]{c.Client.Resource(corev1.SchemeGroupVersion.WithResource("resourcequotas")).Namespace(namespace)}
}

// AdmitClaim returns api.ErrNoSpace if a team's snapshots leave no room for what a new or growing claim requests.
func (c *Controller) AdmitClaim(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	// A team that is over its quota must still be able to go back to a snapshot.
	if from := claim.Spec.DataSource; claim.Spec.VolumeName == "" && from != nil && from.Kind == "VolumeSnapshot" {
		return nil
	}
	return c.checkQuota(ctx, claim)
}

// checkQuota judges the quotas that cover a claim. snapshots are those that are about to be taken.
func (c *Controller) checkQuota(ctx context.Context, claim *corev1.PersistentVolumeClaim, snapshots ...charge) error {
	quota, err := c.quotas(claim.Namespace).get(ctx, owner.QuotaName)
	if apierrors.IsNotFound(err) {
		return nil
	} else if err != nil {
		return fmt.Errorf("read the team's quota: %w", err)
	}
	// A cache would lack the snapshots of this very pass. Contents also cover what a deleted snapshot has retained.
	contents, err := c.contents().list(ctx)
	if err != nil && !apierrors.IsNotFound(err) { // the CRDs come with the first claim
		return fmt.Errorf("count the team's snapshots: %w", err)
	}
	for _, content := range contents {
		if content.Spec.Driver == api.DriverName && content.Spec.VolumeSnapshotRef.Namespace == claim.Namespace {
			snapshots = append(snapshots, chargeOfContent(content))
		}
	}
	ofSnapshots, all := total(snapshots), snapshots
	claims, _ := c.Claims.PersistentVolumeClaims(claim.Namespace).List(labels.Everything()) // a lister cannot fail
	for _, other := range claims {
		all = append(all, chargeOfClaim(other))
	}
	for _, name := range chargeOfClaim(claim).quotaNames() {
		need, part := total(all)[name], ofSnapshots[name]
		if limit, limited := quota.Spec.Hard[name]; limited && !part.IsZero() && need.Cmp(limit) > 0 {
			return remedy.Wrap(api.Errorf(api.ErrNoSpace, "claims and snapshots would need %s, and the team's quota for %s is %s",
				&need, name, &limit), "delete a snapshot, or ask the platform team for a larger quota")
		}
	}
	return nil
}
