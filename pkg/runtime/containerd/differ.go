package containerd

import (
	"context"
	"errors"
	"slices"

	"github.com/containerd/containerd/v2/core/diff"
	"github.com/containerd/containerd/v2/core/diff/apply"
	"github.com/containerd/containerd/v2/core/metadata"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/plugins"
	"github.com/containerd/containerd/v2/plugins/diff/walking"
	"github.com/containerd/platforms"
	"github.com/containerd/plugin"
	"github.com/containerd/plugin/registry"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// syncingDiffer takes the place of containerd's walking differ, and syncs every layer that it unpacks. Otherwise a
// power cut leaves a committed snapshot with empty files. containerd's own settings for this do not reach the transfer
// service, which `ctr images import` and `ctr images pull` use.
type syncingDiffer struct {
	diff.Comparer
	applier diff.Applier
}

// Apply implements diff.Applier.
func (d syncingDiffer) Apply(
	ctx context.Context, layer ocispec.Descriptor, mounts []mount.Mount, opts ...diff.ApplyOpt,
) (ocispec.Descriptor, error) {
	return d.applier.Apply(ctx, layer, mounts, append(slices.Clip(opts), diff.WithSyncFs(true))...)
}

func registerDiffer() {
	registry.Register(&plugin.Registration{
		Type:     plugins.DiffPlugin,
		ID:       "walking",
		Requires: []plugin.Type{plugins.MetadataPlugin, plugins.MountManagerPlugin},
		InitFn:   newDiffer,
	})
}

func newDiffer(ic *plugin.InitContext) (any, error) {
	db, err := ic.GetSingle(plugins.MetadataPlugin)
	if err != nil {
		return nil, err
	}
	found, err := ic.GetSingle(plugins.MountManagerPlugin)
	if err != nil && !errors.Is(err, plugin.ErrPluginNotFound) {
		return nil, err
	}
	manager, _ := found.(mount.Manager) // optional
	blobs := db.(*metadata.DB).ContentStore()
	ic.Meta.Platforms = append(ic.Meta.Platforms, platforms.DefaultSpec())
	return syncingDiffer{walking.NewWalkingDiff(blobs), apply.NewFileSystemApplierWithMountManager(blobs, manager)}, nil
}
