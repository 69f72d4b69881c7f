package apply

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/contract/gateway/crd"
	snapshotcrd "github.com/atollhq/atoll/internal/contract/volume/crd"
)

// installBuiltinCRDs leaves an adopted cluster alone: atoll's controllers for those kinds do not run there, and the
// cluster may have other versions of the CRDs.
func installBuiltinCRDs(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured) error {
	if c.Adopted {
		return nil
	}
	if c.Team != "" { // the CRDs are atoll's own content
		c, objects = c.Site(), slices.DeleteFunc(slices.Clone(objects), func(o *unstructured.Unstructured) bool {
			return !team.Allows(o.GroupVersionKind().GroupKind())
		})
	}
	if err := installGatewayCRDs(ctx, c, objects); err != nil {
		return err
	}
	if err := installServiceCRDs(ctx, c, objects); err != nil {
		return err
	}
	return installSnapshotCRDs(ctx, c, objects)
}

// installGatewayCRDs installs the Gateway API CRDs if objects need them and do not include them.
func installGatewayCRDs(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured) error {
	needs := func(o *unstructured.Unstructured) bool { return crd.Defines(o.GroupVersionKind().Group, o.GetKind()) }
	defines := func(o *unstructured.Unstructured) bool {
		group, _, _ := unstructured.NestedString(o.Object, "spec", "group")
		return o.GetKind() == "CustomResourceDefinition" && group == crd.Group
	}
	if !slices.ContainsFunc(objects, needs) || slices.ContainsFunc(objects, defines) {
		return nil
	}
	_, err := crd.Install(ctx, c.Config)
	return err
}

// installServiceCRDs installs the CRDs of ServiceExport and ServiceImport if objects need them and do not include them.
func installServiceCRDs(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured) error {
	if !mcs.NeedsCRDs(objects) {
		return nil
	}
	client, err := dynamic.NewForConfigAndClient(c.Config, c.HTTP)
	if err != nil {
		return err
	}
	return mcs.Install(ctx, client)
}

// installSnapshotCRDs installs the CRDs of VolumeSnapshots if objects need them and do not include them. The site
// would install them with its first replicated claim, but that claim may be among the same objects.
func installSnapshotCRDs(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured) error {
	needs := func(o *unstructured.Unstructured) bool {
		return snapshotcrd.Defines(o.GroupVersionKind().Group, o.GetKind())
	}
	defines := func(o *unstructured.Unstructured) bool {
		group, _, _ := unstructured.NestedString(o.Object, "spec", "group")
		return o.GetKind() == "CustomResourceDefinition" && group == snapshotcrd.Group
	}
	if !slices.ContainsFunc(objects, needs) || slices.ContainsFunc(objects, defines) {
		return nil
	}
	client, err := dynamic.NewForConfigAndClient(c.Config, c.HTTP)
	if err == nil {
		_, err = snapshotcrd.Install(ctx, client)
	}
	return err
}
