// Package preload loads container images from files into the node's containerd and pins them, so that a node works without a registry.
//
// Files are archives as `docker save`, `ctr image export` or OCI layouts make them, plain or compressed with gzip or zstd, in one
// folder. New and changed files are loaded while the node runs. A file that cannot be read whole is reported and left alone until it
// changes; one that could not be loaded for another reason, such as a full disk, is tried again. What was loaded before from a file of
// that name stays. Files that go away unload nothing, for pods may use the images, but those are pinned no more: they go when the disk needs the room.
package preload

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/pkg/archive/compression"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/containerd/errdefs"
	"github.com/fsnotify/fsnotify"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// Labels that CRI's image service understands: managed images are visible to the kubelet, pinned ones survive its garbage collection.
const (
	labelManaged = "io.cri-containerd.image"
	labelPinned  = "io.cri-containerd.pinned"
)

// Pauses before archives are tried again that were whole and could not be loaded. Each attempt may write a whole image to the flash.
const (
	retryFirst = 5 * time.Second
	retryMost  = time.Hour
)

// patience is how long pods wait for the archives that are in the folder at the start. A node that is silent for three minutes has its pods run elsewhere.
const patience = 90 * time.Second

// errDamaged marks what trying again does not help against.
var errDamaged = errors.New("the archive is damaged")

// Config is what the loader needs from the node.
type Config struct {
	Socket      string // containerd's
	Snapshotter string
	Folder      string   // watched for archives; made when missing
	Always      []string // archives without which the loader fails, such as the pause image
	RecordFile  string   // remembers what was loaded and what could not be, so that pods wait for no archive twice
}

// New returns the component. It is ready when the archives that are in the folder at the start are loaded, as far as they can be: a pod that came before its
// image would have it pulled over the line, or not get it at all. It does not wait for archives that could not be loaded before, nor longer than patience.
func New(cfg Config, log *slog.Logger) *Loader {
	return &Loader{cfg: cfg, log: log, patience: patience, problems: map[string]error{}}
}

// Loader loads images.
type Loader struct {
	cfg      Config
	log      *slog.Logger
	patience time.Duration

	mu       sync.Mutex
	problems map[string]error // by file
}

// record says which images came from a file as it was then.
type record struct {
	version
	Images []string `json:"images"`
	Failed *version `json:"failed,omitempty"` // could not be loaded since
}

// version tells a file from what had its name before.
type version struct {
	Size    int64     `json:"size"`
	ModTime time.Time `json:"modTime"`
}

func versionOf(file string) (version, error) {
	info, err := os.Stat(file)
	if err != nil {
		return version{}, err
	}
	return version{info.Size(), info.ModTime()}, nil
}

func (v version) is(other version) bool {
	return v.Size == other.Size && v.ModTime.Equal(other.ModTime)
}

// Name implements run.Component.
func (*Loader) Name() string { return "images" }

// Problems returns the archives that could not be loaded, each with cause and remedy, in name order.
func (l *Loader) Problems() []error {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]error, 0, len(l.problems))
	for _, file := range slices.Sorted(maps.Keys(l.problems)) {
		out = append(out, l.problems[file])
	}
	return out
}

// Run implements run.Component.
func (l *Loader) Run(ctx context.Context, ready func()) error {
	if err := os.MkdirAll(l.cfg.Folder, 0o755); err != nil {
		return remedy.Wrap(fmt.Errorf("make image directory: %w", err), "make the data directory writable")
	}
	client, err := containerd.New(l.cfg.Socket, containerd.WithDefaultNamespace("k8s.io"), containerd.WithTimeout(20*time.Second))
	if err != nil {
		return fmt.Errorf("connect to containerd: %w", err)
	}
	defer client.Close()
	ctx = namespaces.WithNamespace(ctx, "k8s.io")
	known := l.readRecords()
	for _, file := range l.cfg.Always {
		if err := l.load(ctx, client, file, known); err != nil {
			return fmt.Errorf("load image archive %s: %w", file, err)
		}
	}

	watcher, err := fsnotify.NewWatcher()
	if err != nil {
		return fmt.Errorf("watch image directory: %w", err)
	}
	defer watcher.Close()
	if err := watcher.Add(l.cfg.Folder); err != nil {
		return fmt.Errorf("watch image directory %s: %w", l.cfg.Folder, err)
	}
	changed := make(chan struct{}, 1)
	go watchUpdates(ctx, client, changed)
	ready = sync.OnceFunc(ready)
	late := time.AfterFunc(l.patience, func() {
		l.log.Warn("image archives take long to load; pods are started before", "after", l.patience)
		ready()
	})
	left := l.scan(ctx, client, known, true)
	late.Stop()
	ready()
	backoff := retry.Backoff{First: retryFirst, Max: retryMost}
scans:
	for ; ; left = l.scan(ctx, client, known, false) {
		var again <-chan time.Time
		if left {
			again = time.After(backoff.Next())
		} else {
			backoff.Reset()
		}
		for touched := false; !touched; {
			select {
			case <-ctx.Done():
				return nil
			case <-changed: // no scan, which would read damaged archives again at every pull
				err := restorePins(ctx, client, known)
				if err != nil && ctx.Err() == nil {
					l.log.Warn("cannot check that the archives' images are pinned", "err", err)
				}
			case <-again:
				continue scans
			case <-watcher.Events:
				touched = true
			case <-watcher.Errors: // an overflow: look at everything again
				touched = true
			}
		}
		// A copy in progress makes many events; load when the folder has been quiet for a second.
		for quiet := false; !quiet; {
			select {
			case <-ctx.Done():
				return nil
			case <-watcher.Events:
			case <-time.After(time.Second):
				quiet = true
			}
		}
	}
}

// scan loads every archive of the folder that is new or has changed, and tells whether trying again may load more. While pods wait it leaves out those that could
// not be loaded before.
func (l *Loader) scan(ctx context.Context, client *containerd.Client, known map[string]record, podsWait bool) (again bool) {
	entries, err := os.ReadDir(l.cfg.Folder)
	if err != nil {
		l.log.Warn("cannot read the image directory", "err", err)
		return true
	}
	seen := map[string]bool{}
	for _, e := range entries {
		if e.IsDir() || !isArchive(e.Name()) || ctx.Err() != nil {
			continue
		}
		file := filepath.Join(l.cfg.Folder, e.Name())
		seen[file] = true
		if failed := known[file].Failed; podsWait && failed != nil {
			if now, err := versionOf(file); err == nil && failed.is(now) {
				l.note(file, remedy.Wrap(fmt.Errorf("image archive %s could not be loaded before", file), "nothing for now: it is tried again"))
				again = true
				continue
			}
		}
		err := l.load(ctx, client, file, known)
		if err != nil && ctx.Err() == nil {
			l.log.Warn("image archive not loaded", "file", file, "err", err)
			err = fmt.Errorf("image archive %s: %w", file, err)
			if errors.Is(err, errDamaged) {
				err = remedy.Wrap(err, "copy %s to this node again; it is loaded as soon as it is whole", e.Name())
			} else {
				err = remedy.Wrap(err, "see that the disk has room; the archive is tried again by itself")
				again = true
			}
		}
		l.note(file, err)
	}
	if ctx.Err() != nil {
		return false
	}
	for file := range known {
		if seen[file] || slices.Contains(l.cfg.Always, file) {
			continue
		}
		if err := l.forget(ctx, client, file, known); err != nil {
			l.log.Warn("images of a removed archive stay pinned", "file", file, "err", err)
			again = true
		}
	}
	l.mu.Lock()
	maps.DeleteFunc(l.problems, func(file string, _ error) bool { return !seen[file] })
	l.mu.Unlock()
	return again
}

func (l *Loader) note(file string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		delete(l.problems, file)
	} else {
		l.problems[file] = err
	}
}

func isArchive(name string) bool {
	for _, suffix := range []string{".tar", ".tar.gz", ".tgz", ".tar.zst", ".tzst"} {
		if strings.HasSuffix(name, suffix) {
			return !strings.HasPrefix(name, ".")
		}
	}
	return false
}

// load brings the images of one file into containerd unless the same file was loaded before and its images are still there.
func (l *Loader) load(ctx context.Context, client *containerd.Client, file string, known map[string]record) error {
	now, err := versionOf(file)
	if err != nil {
		return err
	}
	was := known[file]
	if was.is(now) && present(ctx, client, was.Images) {
		return nil
	}
	began := time.Now()
	names, err := l.importFile(ctx, client, file)
	if err != nil && ctx.Err() == nil {
		if damage := readWhole(file); damage != nil {
			err = fmt.Errorf("%w: %w", errDamaged, damage)
		}
		was.Failed = &now
		known[file] = was
		if unwritten := l.writeRecords(known); unwritten != nil {
			err = fmt.Errorf("%w; and the next start does not know it: %w", err, unwritten)
		}
	}
	if err != nil {
		return err
	}
	if err := unpin(ctx, client, file, names, known); err != nil {
		return err
	}
	known[file] = record{version: now, Images: names}
	l.log.Info("images loaded", "file", file, "images", names, "took", time.Since(began).Round(time.Millisecond))
	return l.writeRecords(known)
}

// forget is for an archive that is gone.
func (l *Loader) forget(ctx context.Context, client *containerd.Client, file string, known map[string]record) error {
	if err := unpin(ctx, client, file, nil, known); err != nil {
		return err
	}
	delete(known, file)
	return l.writeRecords(known)
}

// unpin lets go of the images that a file had before and has no more, unless another one has them.
func unpin(ctx context.Context, client *containerd.Client, file string, now []string, known map[string]record) error {
	kept := slices.Clone(now)
	for other, r := range known {
		if other != file {
			kept = append(kept, r.Images...)
		}
	}
	for _, name := range known[file].Images {
		if slices.Contains(kept, name) {
			continue
		}
		img, err := client.ImageService().Get(ctx, name)
		if err == nil {
			delete(img.Labels, labelPinned)
			_, err = client.ImageService().Update(ctx, img, "labels")
		}
		if err != nil && !errdefs.IsNotFound(err) {
			return fmt.Errorf("unpin %s: %w", name, err)
		}
	}
	return nil
}

// readWhole returns what is wrong with an archive itself. Errors of an import do not tell it from a full disk.
func readWhole(file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	stream, err := compression.DecompressStream(f)
	if err != nil {
		return err
	}
	defer stream.Close()
	entries := 0
	for archive := tar.NewReader(stream); ; entries++ {
		if _, err := archive.Next(); errors.Is(err, io.EOF) && entries > 0 {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func (l *Loader) importFile(ctx context.Context, client *containerd.Client, file string) ([]string, error) {
	// The archive keeps its images pinned, and is the source for their repair.
	if err := atomicfile.Sync(file); err != nil {
		return nil, err
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	stream, err := compression.DecompressStream(f)
	if err != nil {
		return nil, fmt.Errorf("read archive: %w", err)
	}
	defer stream.Close()
	ctx, done, err := client.WithLease(ctx) // keeps the garbage collector away until the images are named
	if err != nil {
		return nil, err
	}
	defer func() { _ = done(context.WithoutCancel(ctx)) }()
	imported, err := client.Import(ctx, stream)
	if err != nil {
		return nil, fmt.Errorf("import archive: %w", err)
	}
	if len(imported) == 0 {
		return nil, errors.New("the archive names no image")
	}
	var names []string
	for _, img := range imported {
		if err := containerd.NewImage(client, img).Unpack(ctx, l.cfg.Snapshotter); err != nil {
			return nil, fmt.Errorf("unpack %s: %w", img.Name, err)
		}
		if img.Labels == nil {
			img.Labels = map[string]string{}
		}
		img.Labels[labelManaged], img.Labels[labelPinned] = "managed", "pinned"
		if _, err := client.ImageService().Update(ctx, img, "labels"); err != nil {
			return nil, fmt.Errorf("pin %s: %w", img.Name, err)
		}
		names = append(names, img.Name)
	}
	return names, nil
}

func present(ctx context.Context, client *containerd.Client, names []string) bool {
	for _, name := range names {
		if _, err := client.ImageService().Get(ctx, name); err != nil {
			return false
		}
	}
	return len(names) > 0
}

func (l *Loader) readRecords() map[string]record {
	known := map[string]record{}
	data, err := os.ReadFile(l.cfg.RecordFile)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			l.log.Warn("cannot read the record of loaded images, loading all again", "err", err)
		}
		return known
	}
	if err := json.Unmarshal(data, &known); err != nil {
		l.log.Warn("the record of loaded images is damaged, loading all again", "err", err)
		return map[string]record{}
	}
	return known
}

func (l *Loader) writeRecords(known map[string]record) error {
	data, err := json.MarshalIndent(known, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Write(l.cfg.RecordFile, data, 0o600)
}
