package agent

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// installBuiltinCRDs leaves an adopted cluster alone: atoll's controllers for those kinds do not run there, and the
// cluster may have other versions of the CRDs.
func (c *cluster) installBuiltinCRDs(ctx context.Context, objects []*unstructured.Unstructured) error {
	if c.adopted {
		return nil
	}
	if err := c.installGatewayCRDs(ctx, objects); err != nil {
		return err
	}
	if err := c.installServiceCRDs(ctx, objects); err != nil {
		return err
	}
	return c.installSnapshotCRDs(ctx, objects)
}

// keepRunningImages applies takeover.KeepImages in an adopted cluster.
func (c *cluster) keepRunningImages(ctx context.Context, objects []*unstructured.Unstructured, pinned []wire.Image) error {
	if !c.adopted || len(pinned) == 0 {
		return nil
	}
	return eachObject(ctx, withImages(objects), func(ctx context.Context, _ int, o *unstructured.Unstructured) error {
		live, err := c.get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err == nil && live != nil {
			takeover.KeepImages(o, live, pinned)
		}
		return err
	})
}

// firstAction is an upgrade for an app whose workloads already run in an adopted cluster. Its install hooks, which may
// seed a database, have run before.
func (c *cluster) firstAction(ctx context.Context, in *releaseInput) (action, error) {
	if !c.adopted {
		return actionInstall, nil
	}
	values, err := wire.Resolve(in.bundle.Variables, in.app.Variables)
	if err != nil {
		return "", err
	}
	for _, object := range in.bundle.Objects {
		o := &unstructured.Unstructured{Object: object}
		if !refOf(o).rolls() {
			continue
		}
		o = refOf(o).object() // Fill changes its argument, and the bundle is filled later
		if _, err := wire.Fill(o.Object, values); err != nil {
			return "", err
		}
		c.place([]*unstructured.Unstructured{o})
		if live, err := c.get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName()); err != nil || live != nil {
			return actionUpgrade, err
		}
	}
	return actionInstall, nil
}

func withImages(objects []*unstructured.Unstructured) []*unstructured.Unstructured {
	return slices.DeleteFunc(slices.Clone(objects), func(o *unstructured.Unstructured) bool { return len(wire.ImagesOf(o.Object)) == 0 })
}
