package rebuild

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	bolt "go.etcd.io/bbolt"

	"github.com/atollhq/atoll/pkg/host/daemon"
)

// damage says for each damaged database what is wrong with it.
type damage map[string]string

// lostLayers is the one kind of damage with which a database stays readable.
const lostLayers = "named layers that were lost"

func (d damage) String() string {
	var all []string
	for _, file := range slices.Sorted(maps.Keys(d)) {
		all = append(all, file+" "+d[file])
	}
	return strings.Join(all, "; ")
}

// findDamage reports only what is proved. If any database cannot be examined, as on a failing disk, it reports nothing.
func (d *Databases) findDamage(ctx context.Context) damage {
	described := map[string]string{d.meta(): filepath.Join(d.content(), "blobs", "sha256")}
	for _, name := range snapshotters {
		described[d.snapshotter(name).database()] = d.snapshotter(name).directory()
	}
	var (
		all   sync.WaitGroup
		mu    sync.Mutex
		found = damage{}
		err   error
	)
	for file, dir := range described {
		all.Go(func() {
			wrong, unknown := d.examine(ctx, file, dir)
			mu.Lock()
			defer mu.Unlock()
			if err = errors.Join(err, unknown); wrong != "" {
				found[file] = wrong
			}
		})
	}
	all.Wait()
	// One lost layer is no reason to stop the pods that run.
	if err == nil && len(found) == 0 && !hasEntries(filepath.Join(d.State, "io.containerd.runtime.v2.task", namespace)) {
		err = d.compare(ctx, found)
	}
	if err != nil {
		if ctx.Err() == nil {
			d.Log.Warn("the container runtime's databases are not verified", "err", err)
		}
		return nil
	}
	return found
}

// examine returns what is wrong with the database that describes the entries of dir, or "".
func (d *Databases) examine(ctx context.Context, file, dir string) (string, error) {
	info, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
		if hasEntries(dir) { // containerd creates the database first
			return "was missing or empty", nil
		}
		return "", nil
	} else if err != nil {
		return "", err
	}
	var verdict, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, d.Inspector[0], append(slices.Clone(d.Inspector[1:]), file)...)
	cmd.Stdout, cmd.Stderr = &verdict, &stderr
	err = cmd.Run()
	switch {
	case err == nil && verdict.Len() == 0:
		return "", nil
	case err == nil:
		return "was damaged (" + strings.TrimSpace(verdict.String()) + ")", nil
	case crashedOnContent(stderr.String()):
		return "was damaged (" + daemon.LastWords(stderr.String()) + ")", nil
	}
	return "", fmt.Errorf("examine %s: %w: %s", file, err, daemon.LastWords(stderr.String()))
}

// crashedOnContent tells a crash over what a database holds from one for lack of memory or threads.
func crashedOnContent(output string) bool {
	cause := daemon.LastWords(output)
	return strings.Contains(output, "go.etcd.io/bbolt") && slices.ContainsFunc(
		[]string{"panic: ", "fatal error: fault", "fatal error: stack overflow"},
		func(prefix string) bool { return strings.HasPrefix(cause, prefix) })
}

// compare finds layers that meta.db names and their snapshotter lacks. Two sound files differ like that when the disk
// has lost the last writes to one of them, and no container could start from those layers.
func (d *Databases) compare(ctx context.Context, found damage) error {
	if info, err := os.Stat(d.meta()); err != nil || info.Size() == 0 {
		return nil //nolint:nilerr // a new node; examine has reported any other cause
	}
	db, err := openReadOnly(d.meta())
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()
	for _, name := range snapshotters {
		have, err := d.snapshotter(name).read(ctx)
		if err != nil {
			return err
		}
		err = db.View(func(tx *bolt.Tx) error {
			named := bucket(tx, "v1", namespace, "snapshots", name)
			if named == nil {
				return nil
			}
			return named.ForEachBucket(func(key []byte) error {
				if _, has := have[string(named.Bucket(key).Get([]byte("name")))]; !has && isLayer(string(key)) {
					found[d.meta()] = lostLayers
				}
				return nil
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// bucket returns nil if there is none at path.
func bucket(tx *bolt.Tx, first string, path ...string) *bolt.Bucket {
	b := tx.Bucket([]byte(first))
	for _, name := range path {
		if b != nil {
			b = b.Bucket([]byte(name))
		}
	}
	return b
}

func hasEntries(dir string) bool {
	entries, _ := os.ReadDir(dir) // an unreadable directory proves nothing
	return len(entries) > 0
}
