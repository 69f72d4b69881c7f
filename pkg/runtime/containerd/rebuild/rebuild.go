// Package rebuild finds damage in containerd's databases before the daemon starts, and replaces them.
//
// containerd keeps blobs and unpacked layers as files. Each snapshotter's metadata.db says which directory holds which
// layer, and meta.db has the images' names and all containers. With a new, empty meta.db containerd would collect all
// those files as garbage, and a site without an uplink could not get them back. So the new meta.db is filled first: with
// every blob, with the layers that a snapshotter still knows, and with the names from the catalog. containerd unpacks a
// missing layer when a container needs it, and the kubelet creates the containers again.
//
// Replacing meta.db is the last step, so the next start finds the damage again if the power fails earlier.
package rebuild

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/containerd/containerd/v2/pkg/namespaces"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// namespace is the kubelet's.
const namespace = "k8s.io"

// snapshotters are those that the daemon is built with.
var snapshotters = []string{"overlayfs", "native"}

// Databases are those of one containerd.
type Databases struct {
	Root, State string // containerd's directories
	Catalog     string // the file that Recorder writes
	// Inspector is a command that calls Inspect with one more argument.
	Inspector []string
	// StopPods ends all pods. The new database does not know their containers, so the kubelet would start each twice.
	StopPods func(context.Context) error
	Log      *slog.Logger

	rebuilt atomic.Pointer[error]
}

func (d *Databases) meta() string {
	return filepath.Join(d.Root, "io.containerd.metadata.v1.bolt", "meta.db")
}

func (d *Databases) content() string {
	return filepath.Join(d.Root, "io.containerd.content.v1.content")
}

func (d *Databases) snapshotter(name string) snapshotter {
	return snapshotter(filepath.Join(d.Root, "io.containerd.snapshotter.v1."+name))
}

// Repair rebuilds the databases if one is damaged, and never writes to sound ones. containerd must not run.
func (d *Databases) Repair(ctx context.Context) error {
	ctx = namespaces.WithNamespace(ctx, namespace)
	d.removeTornID()
	found := d.findDamage(ctx)
	if len(found) == 0 {
		return nil
	}
	began := time.Now()
	d.Log.Warn("rebuilding the container runtime's database", "damage", found.String())
	restored, lost, err := d.rebuild(ctx, found)
	if err != nil {
		return remedy.Wrap(fmt.Errorf("rebuild the container runtime's database (%s): %w", found, err),
			"see that the disk is writable and has room; the node tries again by itself")
	}
	d.Log.Warn("the container runtime's database is rebuilt", "images", restored, "lost", lost, "took", time.Since(began).Round(time.Millisecond))
	images := "its images were kept"
	if restored == 0 || len(lost) > 0 {
		images = "missing images come from archives, neighbours or their registries"
	}
	d.rebuilt.Store(new(remedy.Wrap(fmt.Errorf("the container runtime's database was rebuilt at this start, and %s: %s", images, found),
		"nothing for now: pods start again with their volumes; if this recurs after power cuts, the disk ignores flushes and should be replaced")))
	return nil
}

// removeTornID has containerd generate its ID again. With a damaged one it fails every request for its status, and the
// node never becomes Ready.
func (d *Databases) removeTornID() {
	file := filepath.Join(d.Root, "io.containerd.grpc.v1.introspection", "uuid")
	if id, err := os.ReadFile(file); err == nil && !wholeID.Match(id) {
		d.Log.Warn("removing a damaged file of the container runtime, which writes it again", "path", file, "err", os.Remove(file))
	}
}

var wholeID = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// Notes says what Repair has rebuilt.
func (d *Databases) Notes() []error {
	if note := d.rebuilt.Load(); note != nil {
		return []error{*note}
	}
	return nil
}

// rebuild returns the number of image names that it has restored, and the names whose content is incomplete.
func (d *Databases) rebuild(ctx context.Context, found damage) (restored int, lost []string, err error) {
	if err := d.StopPods(ctx); err != nil {
		return 0, nil, fmt.Errorf("stop pods: %w", err)
	}
	known, err := d.lastCatalog(ctx, found)
	if err != nil {
		d.Log.Warn("the names of the node's images are unknown; their layers are kept for a day", "err", err)
	}
	kept := map[string]layers{}
	for _, name := range snapshotters {
		s := d.snapshotter(name)
		if found[s.database()] != "" {
			if err := errors.Join(keepAside(s.database()), removeIfAny(s.database())); err != nil {
				return 0, nil, err
			}
		}
		if kept[name], err = s.prune(ctx); err != nil {
			return 0, nil, fmt.Errorf("tidy %s: %w", s, err)
		}
	}
	next := d.meta() + ".new"
	if err := errors.Join(os.MkdirAll(filepath.Dir(next), 0o711), removeIfAny(next)); err != nil {
		return 0, nil, err
	}
	if lost, err = fill(ctx, next, d.content(), kept, known); err != nil {
		return 0, nil, err
	}
	if err := keepAside(d.meta()); err != nil {
		return 0, nil, err
	}
	if err := os.Rename(next, d.meta()); err != nil {
		return 0, nil, err
	}
	return len(known.Images) - len(lost), lost, atomicfile.SyncDir(filepath.Dir(next))
}

// keepAside keeps the last replaced file for whoever wants to know what the disk did to it.
func keepAside(path string) error {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	aside := strings.TrimSuffix(path, ".db") + ".damaged"
	if err := removeIfAny(aside); err != nil {
		return err
	}
	return os.Link(path, aside)
}

func removeIfAny(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
