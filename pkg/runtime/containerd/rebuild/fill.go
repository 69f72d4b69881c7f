package rebuild

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/metadata"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	bolt "go.etcd.io/bbolt"
)

const (
	// unnamedFor is how long content that the catalog does not list waits for an image that needs it.
	unnamedFor = 24 * time.Hour
	// verifiedBytes covers manifests and configurations. Pods would wait minutes for all layers to be read, so those of
	// known images are left to the verification that follows each start.
	verifiedBytes = 1 << 20
)

// fill creates a meta.db at file, and returns the names of the catalog that it has left out as incomplete.
func fill(ctx context.Context, file, contentDir string, kept map[string]layers, known catalog) (lost []string, err error) {
	blobs, err := local.NewStore(contentDir)
	if err != nil {
		return nil, err
	}
	boltDB, err := bolt.Open(file, 0o644, &bolt.Options{NoSync: true, NoFreelistSync: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, boltDB.Sync(), boltDB.Close()) }()
	backends := map[string]snapshots.Snapshotter{}
	for name, have := range kept {
		backends[name] = existing{layers: have}
	}
	db := metadata.NewDB(boltDB, blobs, backends)
	if err := db.Init(ctx); err != nil {
		return nil, err
	}
	lease, err := metadata.NewLeaseManager(db).Create(ctx, leases.WithID("atoll-rebuilt"), leases.WithExpiration(unnamedFor))
	if err != nil {
		return nil, err
	}
	// What the catalog lists gets no lease, so that removing an image still frees its space.
	listedOr := func(listed bool) context.Context {
		if listed {
			return ctx
		}
		return leases.WithLease(ctx, lease.ID)
	}

	files, err := os.ReadDir(filepath.Join(contentDir, "blobs", "sha256"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, f := range files {
		d := digest.NewDigestFromEncoded(digest.SHA256, f.Name())
		labels, listed := known.Blobs[d]
		if err := addBlob(listedOr(listed), db.ContentStore(), blobs, d, labels, listed); err != nil {
			return nil, fmt.Errorf("record blob %s: %w", d, err)
		}
	}
	for name, have := range kept {
		if err := addLayers(listedOr(len(known.Images) > 0), db.Snapshotter(name), have); err != nil {
			return nil, err
		}
	}
	for _, img := range known.Images {
		if !complete(ctx, db, img.Target) {
			lost = append(lost, img.Name)
			continue
		}
		if _, err := metadata.NewImageStore(db).Create(ctx, images.Image{Name: img.Name, Target: img.Target, Labels: img.Labels}); err != nil {
			return nil, fmt.Errorf("record image %s: %w", img.Name, err)
		}
	}
	return lost, nil
}

// addBlob records a file of the content store without copying it. A corrupt one is removed, or containerd would take
// it for the blob that an import brings.
func addBlob(ctx context.Context, records, files content.Store, d digest.Digest, labels map[string]string, listed bool) error {
	if d.Validate() != nil {
		return nil //nolint:nilerr // not containerd's file
	}
	info, err := files.Info(ctx, d)
	if err != nil {
		return err
	}
	blob := ocispec.Descriptor{Digest: d, Size: info.Size}
	if !listed || info.Size <= verifiedBytes {
		r, err := files.ReaderAt(ctx, blob)
		if err != nil {
			return err
		}
		actual, err := digest.FromReader(content.NewReader(r))
		if err := errors.Join(err, r.Close()); err != nil {
			return err
		}
		if actual != d {
			return files.Delete(ctx, d)
		}
	}
	w, err := records.Writer(ctx, content.WithRef(d.String()), content.WithDescriptor(blob))
	if err != nil {
		return err
	}
	return w.Commit(ctx, blob.Size, d, content.WithLabels(labels))
}

func addLayers(ctx context.Context, records snapshots.Snapshotter, have layers) error {
	for _, key := range parentsFirst(have) {
		if !strings.HasPrefix(key, namespace+"/") {
			continue
		}
		parent := have[key].Parent
		if parent != "" {
			parent = path.Base(parent)
		}
		_, err := records.Prepare(ctx, "rebuilt", parent, snapshots.WithLabels(map[string]string{snapshots.LabelSnapshotRef: path.Base(key)}))
		// Not found: a layer that was unpacked twice, above the copy that was not taken. It is unpacked again on demand.
		if !errdefs.IsAlreadyExists(err) && !errdefs.IsNotFound(err) {
			return fmt.Errorf("record layer %s: %w", key, err)
		}
	}
	return nil
}

// complete reports whether each layer of an image is there, as a blob or unpacked. The kubelet pulls no image that has
// a name, so an incomplete one must not get its name back.
func complete(ctx context.Context, db *metadata.DB, target ocispec.Descriptor) bool {
	manifest, err := images.Manifest(ctx, db.ContentStore(), target, platforms.Default())
	if err != nil {
		return false
	}
	diffs, err := images.RootFS(ctx, db.ContentStore(), manifest.Config)
	if err != nil || len(diffs) != len(manifest.Layers) {
		return false
	}
	for i, chain := range identity.ChainIDs(diffs) {
		unpacked := slices.ContainsFunc(snapshotters, func(name string) bool {
			return db.View(func(tx *bolt.Tx) error {
				if bucket(tx, "v1", namespace, "snapshots", name, chain.String()) == nil {
					return errdefs.ErrNotFound
				}
				return nil
			}) == nil
		})
		if info, err := db.ContentStore().Info(ctx, manifest.Layers[i].Digest); !unpacked && (err != nil || info.Size != manifest.Layers[i].Size) {
			return false
		}
	}
	return true
}
