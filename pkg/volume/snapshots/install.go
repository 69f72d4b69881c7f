package snapshots

import (
	"context"
	"fmt"
	"slices"
	"time"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/crd"
)

const defaultAnnotation = "snapshot.storage.kubernetes.io/is-default-class"

// install creates what is missing and changes nothing that exists. It reports whether somebody else manages a CRD.
func (c *Controller) install(ctx context.Context) (foreign bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if foreign, err = crd.Install(ctx, c.Client); err != nil {
		return false, err
	}
	if err := c.ensureClass(ctx); err != nil {
		return false, fmt.Errorf("create the VolumeSnapshotClass %s: %w", api.ClassName, err)
	}
	return foreign, nil
}

// ensureClass creates the default class, unless the site has any class of this driver.
func (c *Controller) ensureClass(ctx context.Context) error {
	classes, err := c.classes().list(ctx)
	if err != nil || slices.ContainsFunc(classes, func(class *snapshotv1.VolumeSnapshotClass) bool {
		return class.Driver == api.DriverName || class.Name == api.ClassName
	}) {
		return err
	}
	_, err = c.classes().create(ctx, &snapshotv1.VolumeSnapshotClass{
		TypeMeta:   typeOf("VolumeSnapshotClass"),
		ObjectMeta: metav1.ObjectMeta{Name: api.ClassName, Annotations: map[string]string{defaultAnnotation: "true"}},
		Driver:     api.DriverName, DeletionPolicy: snapshotv1.VolumeSnapshotContentDelete,
	})
	return err
}
