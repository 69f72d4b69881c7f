package snapshots

import (
	"context"
	"embed"
	"fmt"
	"slices"
	"time"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/volume/api"
)

//go:generate go test -run TestCRDsMatchUpstream -update

//go:embed crds/*.yaml
var crdFiles embed.FS

const (
	// installedAnnotation marks a CRD that atoll created. The value is the release of external-snapshotter.
	installedAnnotation = "atoll.dev/volume-snapshot-version"
	defaultAnnotation   = "snapshot.storage.kubernetes.io/is-default-class"
)

func plurals() []string {
	return []string{"volumesnapshotclasses", "volumesnapshotcontents", "volumesnapshots"}
}

// install creates what is missing and changes nothing that exists. It reports whether somebody else created a CRD.
func (c *Controller) install(ctx context.Context) (foreign bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for _, plural := range plurals() {
		crd, err := c.ensureCRD(ctx, plural)
		if err != nil {
			return false, fmt.Errorf("install the CRD %s: %w", plural, err)
		}
		foreign = foreign || crd.GetAnnotations()[installedAnnotation] == ""
	}
	for _, plural := range plurals() {
		err := wait.PollUntilContextCancel(ctx, firstPause, true, func(ctx context.Context) (bool, error) {
			_, err := c.Client.Resource(resourceOf(plural)).List(ctx, metav1.ListOptions{Limit: 1})
			if apierrors.IsNotFound(err) {
				return false, nil
			}
			return true, err
		})
		if err != nil {
			return false, fmt.Errorf("wait until the API serves %s in version v1: %w", plural, err)
		}
	}
	if err := c.ensureClass(ctx); err != nil {
		return false, fmt.Errorf("create the VolumeSnapshotClass %s: %w", api.ClassName, err)
	}
	return foreign, nil
}

func (c *Controller) ensureCRD(ctx context.Context, plural string) (*unstructured.Unstructured, error) {
	crds := c.Client.Resource(schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"})
	crd, err := crds.Get(ctx, plural+"."+snapshotv1.GroupName, metav1.GetOptions{})
	if !apierrors.IsNotFound(err) {
		return crd, err
	}
	manifest, err := crdFiles.ReadFile("crds/" + plural + ".yaml")
	if err != nil {
		return nil, err
	}
	crd = &unstructured.Unstructured{}
	if err := yaml.Unmarshal(manifest, crd); err != nil {
		return nil, err
	}
	return crds.Create(ctx, crd, metav1.CreateOptions{FieldManager: fieldManager})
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
