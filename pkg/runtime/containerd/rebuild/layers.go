package rebuild

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/core/snapshots/storage"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	bolt "go.etcd.io/bbolt"
)

// snapshotter is a snapshotter's directory.
type snapshotter string

func (s snapshotter) database() string  { return filepath.Join(string(s), "metadata.db") }
func (s snapshotter) directory() string { return filepath.Join(string(s), "snapshots") }

// layers are committed snapshots, by the snapshotter's key: NAMESPACE/NUMBER/CHAIN-ID.
type layers map[string]snapshots.Info

func isLayer(key string) bool { return digest.Digest(path.Base(key)).Validate() == nil }

// records is the content of a snapshotter's database.
type records struct {
	infos map[string]snapshots.Info
	keys  map[string]string // by the name of the snapshot's directory
}

// transact does nothing if there is no database.
func (s snapshotter) transact(ctx context.Context, write bool, do func(context.Context, records) error) (err error) {
	if info, err := os.Stat(s.database()); errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
		return nil
	}
	store, err := storage.NewMetaStore(s.database(), func(o *bolt.Options) error { o.ReadOnly = !write; return nil })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	return store.WithTransaction(ctx, write, func(ctx context.Context) (err error) {
		r := records{infos: map[string]snapshots.Info{}}
		if r.keys, err = storage.IDMap(ctx); err == nil {
			err = storage.WalkInfo(ctx, func(_ context.Context, info snapshots.Info) error { r.infos[info.Name] = info; return nil })
		}
		if err != nil && !errdefs.IsNotFound(err) { // a database that never had a snapshot has no bucket
			return err
		}
		return do(ctx, r)
	})
}

// whole returns the layers that have their directory, as all layers below them do.
func (s snapshotter) whole(r records) layers {
	all := layers{}
	for dir, key := range r.keys {
		_, err := os.Stat(filepath.Join(s.directory(), dir))
		if info := r.infos[key]; info.Kind == snapshots.KindCommitted && isLayer(key) && !errors.Is(err, fs.ErrNotExist) {
			all[key] = info
		}
	}
	for _, key := range parentsFirst(all) {
		if _, has := all[all[key].Parent]; !has && all[key].Parent != "" {
			delete(all, key)
		}
	}
	return all
}

func (s snapshotter) read(ctx context.Context) (have layers, err error) {
	err = s.transact(ctx, false, func(_ context.Context, r records) error { have = s.whole(r); return nil })
	return have, err
}

// prune removes all but the whole layers, which it returns. The rest belongs to containers, or has no record: the
// snapshotter would give such a directory's number to a new snapshot, and fail.
func (s snapshotter) prune(ctx context.Context) (kept layers, err error) {
	var keys map[string]string
	err = s.transact(ctx, true, func(ctx context.Context, r records) error {
		kept, keys = s.whole(r), r.keys
		for _, key := range slices.Backward(parentsFirst(r.infos)) {
			if _, keep := kept[key]; !keep {
				if _, _, err := storage.Remove(ctx, key); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	dirs, err := os.ReadDir(s.directory())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, dir := range dirs {
		if _, keep := kept[keys[dir.Name()]]; !keep {
			if err := os.RemoveAll(filepath.Join(s.directory(), dir.Name())); err != nil {
				return nil, err
			}
		}
	}
	return kept, nil
}

func parentsFirst(infos map[string]snapshots.Info) []string {
	depth := func(key string) (n int) {
		for ; key != "" && n <= len(infos); n++ {
			key = infos[key].Parent
		}
		return n
	}
	return slices.SortedFunc(maps.Keys(infos), func(a, b string) int { return depth(a) - depth(b) })
}

// existing presents layers to meta.db as a remote snapshotter does, which is containerd's way to record a snapshot
// without unpacking it.
type existing struct {
	snapshots.Snapshotter // nil: nothing else is called
	layers                layers
}

// Prepare implements snapshots.Snapshotter.
func (existing) Prepare(context.Context, string, string, ...snapshots.Opt) ([]mount.Mount, error) {
	return nil, errdefs.ErrAlreadyExists
}

// Walk implements snapshots.Snapshotter. Its caller applies the filters again.
func (e existing) Walk(ctx context.Context, visit snapshots.WalkFunc, _ ...string) error {
	for key, info := range e.layers {
		info.Labels = map[string]string{snapshots.LabelSnapshotRef: path.Base(key)}
		if err := visit(ctx, info); err != nil {
			return err
		}
	}
	return nil
}
