package rebuild

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/metadata"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/containerd/containerd/v2/plugins/snapshots/native"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	bolt "go.etcd.io/bbolt"

	"github.com/atollhq/atoll/internal/checktest"
)

var must = checktest.NoError

const imageName = "registry.test/till:1"

// TestInspector is the child process of the other tests.
func TestInspector(t *testing.T) {
	if file := os.Args[len(os.Args)-1]; strings.HasSuffix(file, ".db") {
		must(t, Inspect(t.Context(), file, os.Stdout))
		os.Exit(0) // before the test binary prints its own verdict
	}
}

// node has containerd's real stores, with one image of two layers and one container.
type node struct {
	*Databases
	top     string // the chain ID of the upper layer
	layer   digest.Digest
	stopped int
}

func (n *node) open(t *testing.T, use func(context.Context, *metadata.DB)) {
	t.Helper()
	ctx := namespaces.WithNamespace(t.Context(), namespace)
	must(t, os.MkdirAll(filepath.Dir(n.meta()), 0o700))
	file := checktest.Must(bolt.Open(n.meta(), 0o600, &bolt.Options{NoFreelistSync: true, NoSync: true}))
	backend := checktest.Must(native.NewSnapshotter(string(n.snapshotter("native"))))
	defer func() { must(t, errors.Join(file.Close(), backend.Close())) }()
	db := metadata.NewDB(file, checktest.Must(local.NewStore(n.content())), map[string]snapshots.Snapshotter{"native": backend})
	must(t, db.Init(ctx))
	use(ctx, db)
}

func newNode(t *testing.T) *node {
	root, n := t.TempDir(), &node{}
	n.Databases = &Databases{
		Root: root, State: t.TempDir(), Catalog: filepath.Join(root, "catalog.json"), Log: slog.New(slog.DiscardHandler),
		Inspector: []string{os.Args[0], "-test.run=^TestInspector$"},
		StopPods:  func(context.Context) error { n.stopped++; return nil },
	}
	n.open(t, func(ctx context.Context, db *metadata.DB) {
		labels := map[string]string{}
		put := func(mediaType string, v any, own map[string]string) ocispec.Descriptor {
			data := checktest.Must(json.Marshal(v))
			d := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
			must(t, content.WriteBlob(ctx, db.ContentStore(), d.Digest.String(), bytes.NewReader(data), d, content.WithLabels(own)))
			labels[fmt.Sprint("containerd.io/gc.ref.content.", len(labels))] = d.Digest.String()
			return d
		}
		manifest := ocispec.Manifest{Layers: []ocispec.Descriptor{put(ocispec.MediaTypeImageLayer, "base", nil), put(ocispec.MediaTypeImageLayer, "app", nil)}}
		n.layer = manifest.Layers[1].Digest
		diffs := []digest.Digest{manifest.Layers[0].Digest, n.layer}
		for _, chain := range identity.ChainIDs([]digest.Digest{diffs[0], diffs[1]}) {
			checktest.Must(db.Snapshotter("native").Prepare(ctx, "unpacking", n.top))
			n.top = chain.String()
			must(t, db.Snapshotter("native").Commit(ctx, n.top, "unpacking"))
		}
		checktest.Must(db.Snapshotter("native").Prepare(ctx, "container", n.top))
		manifest.Config = put(ocispec.MediaTypeImageConfig, ocispec.Image{Platform: platforms.DefaultSpec(), RootFS: ocispec.RootFS{DiffIDs: diffs}},
			map[string]string{"containerd.io/gc.ref.snapshot.native": n.top})
		target := put(ocispec.MediaTypeImageManifest, manifest, labels)
		checktest.Must(metadata.NewImageStore(db).Create(ctx, images.Image{Name: imageName, Target: target, Labels: map[string]string{"pinned": "yes"}}))
		must(t, n.record(ctx, metadata.NewImageStore(db), db.ContentStore()))
	})
	return n
}

// holds is what is left after a garbage collection.
type holds struct{ name, blob, unpacked bool }

func (n *node) repair(t *testing.T) (h holds) {
	t.Helper()
	must(t, n.Repair(t.Context()))
	n.open(t, func(ctx context.Context, db *metadata.DB) {
		checktest.Must(db.GarbageCollect(ctx))
		img, _ := metadata.NewImageStore(db).Get(ctx, imageName)
		_, blobErr := content.ReadBlob(ctx, db.ContentStore(), ocispec.Descriptor{Digest: n.layer})
		_, layerErr := db.Snapshotter("native").Prepare(ctx, "next", n.top)
		h = holds{img.Labels["pinned"] == "yes", blobErr == nil, layerErr == nil}
		checktest.Must(db.Snapshotter("native").Prepare(ctx, "new", ""))
		must(t, db.Snapshotter("native").Commit(ctx, "committed", "new"))
	})
	return h
}

func TestWhatIsIntactSurvives(t *testing.T) {
	for how, damage := range map[string]func(string, int64) error{
		"missing":   func(file string, _ int64) error { return os.Remove(file) },
		"empty":     func(file string, _ int64) error { return os.Truncate(file, 0) },
		"truncated": func(file string, _ int64) error { return os.Truncate(file, smallestBytes) },
		"zeroed":    func(file string, size int64) error { return os.WriteFile(file, make([]byte, size), 0o600) },
		"hollowed": func(file string, size int64) error {
			return errors.Join(os.Truncate(file, min(8192, size/2)), os.Truncate(file, size))
		},
	} {
		for which, want := range map[string]holds{
			"meta": {true, true, true}, "snapshotter": {true, true, false}, "snapshotter catalog": {true, true, false},
			"meta snapshotter": {true, true, false}, "meta catalog": {false, true, true},
		} {
			t.Run(which+" "+how, func(t *testing.T) {
				n := newNode(t)
				files := map[string]string{"meta": n.meta(), "snapshotter": n.snapshotter("native").database(), "catalog": n.Catalog}
				for name := range strings.FieldsSeq(which) {
					must(t, damage(files[name], checktest.Must(os.Stat(files[name])).Size()))
				}
				if got := n.repair(t); got != want || n.stopped != 1 {
					t.Errorf("holds %+v, want %+v; pods were stopped %d times", got, want, n.stopped)
				}
				if file := files[strings.Fields(which)[0]]; !strings.Contains(fmt.Sprint(n.Notes()), file) {
					t.Errorf("%v does not name %s", n.Notes(), file)
				}
				if must(t, n.Repair(t.Context())); n.stopped != 1 {
					t.Errorf("the rebuilt databases count as damaged: %v", n.Notes())
				}
			})
		}
	}
}

func TestALostLayerIsForgotten(t *testing.T) {
	n := newNode(t)
	must(t, os.RemoveAll(filepath.Join(n.snapshotter("native").directory(), "1")))
	if got := n.repair(t); got != (holds{true, true, false}) || n.stopped != 1 {
		t.Errorf("holds %+v; pods were stopped %d times", got, n.stopped)
	}
}

func TestAnIncompleteImageGetsNoName(t *testing.T) {
	n := newNode(t)
	must(t, os.WriteFile(filepath.Join(n.content(), "blobs", "sha256", n.layer.Encoded()), make([]byte, 5), 0o600))
	must(t, os.Remove(n.snapshotter("native").database()))
	if got := n.repair(t); got != (holds{}) {
		t.Errorf("holds %+v", got)
	}
}

func TestOnlyProvedDamageCounts(t *testing.T) {
	for name, inspector := range map[string]string{
		"sound":         "",
		"killed":        "kill -9 $$",
		"disk error":    "echo 'Error: read: input/output error' >&2; exit 1",
		"out of memory": "printf 'fatal error: runtime: out of memory\ngo.etcd.io/bbolt.Open()\n' >&2; exit 2",
	} {
		n := newNode(t)
		if inspector != "" {
			n.Inspector = []string{"sh", "-c", inspector}
		}
		before := checktest.Must(os.ReadFile(n.meta()))
		must(t, n.Repair(t.Context()))
		if n.stopped > 0 || n.Notes() != nil || !bytes.Equal(before, checktest.Must(os.ReadFile(n.meta()))) {
			t.Errorf("%s: rebuilt: %v", name, n.Notes())
		}
	}
}

func TestANewNodeIsNotDamaged(t *testing.T) {
	d := Databases{Root: t.TempDir(), Log: slog.Default()}
	if must(t, d.Repair(t.Context())); d.Notes() != nil || hasEntries(d.Root) {
		t.Error(d.Notes())
	}
}
