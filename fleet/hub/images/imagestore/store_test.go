package imagestore_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// store is a Store named hub.example, with helpers that end the test on an error.
type store struct {
	*imagestore.Store
	t   *testing.T
	dir string
}

func newStore(t *testing.T, cfg imagestore.Config) store {
	if cfg.Dir == "" {
		cfg.Dir = t.TempDir()
	}
	cfg.Names = []string{"hub.example", "Other.example:8443"}
	s := imagestore.New(cfg)
	t.Cleanup(s.Close)
	return store{s, t, cfg.Dir}
}

var must = checktest.NoError

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) || remedy.Of(err) == "" {
		t.Fatalf("got %v with remedy %q, want %v with a remedy", err, remedy.Of(err), want)
	}
}

func (s store) blob(content string) ocispec.Descriptor {
	s.t.Helper()
	d := digest.FromString(content)
	must(s.t, s.PutBlob(s.t.Context(), d, strings.NewReader(content)))
	return ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer, Digest: d, Size: int64(len(content))}
}

// put pushes a manifest to the repository "till", under a tag or, without one, by its digest.
func (s store) put(tag string, manifest any) (ocispec.Descriptor, error) {
	raw, err := json.Marshal(manifest)
	must(s.t, err)
	if tag == "" {
		tag = digest.FromBytes(raw).String()
	}
	m, err := s.PutManifest(s.t.Context(), "till", tag, "", raw)
	return m.Descriptor, err
}

func (s store) manifest(layers ...ocispec.Descriptor) ocispec.Manifest {
	return ocispec.Manifest{Versioned: specs.Versioned{SchemaVersion: 2}, Config: s.blob("{}"), Layers: layers}
}

func (s store) push(tag string, manifest any) ocispec.Descriptor {
	s.t.Helper()
	d, err := s.put(tag, manifest)
	must(s.t, err)
	return d
}

func (s store) image(tag, layer string) ocispec.Descriptor {
	s.t.Helper()
	return s.push(tag, s.manifest(s.blob(layer)))
}

func index(of ...ocispec.Descriptor) ocispec.Index {
	return ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, Manifests: of}
}

func (s store) read(reference, content string) error {
	blob, err := s.OpenBlob(s.t.Context(), reference, digest.FromString(content))
	if err != nil {
		return err
	}
	got, err := io.ReadAll(blob)
	if err == nil && string(got) != content {
		err = errors.New("other content")
	}
	return errors.Join(err, blob.Close())
}

func (s store) has(content string) bool { return s.read("hub.example/till", content) == nil }

func (s store) collect(after time.Duration) imagestore.Usage {
	s.t.Helper()
	usage, err := s.Collect(s.t.Context(), time.Now().Add(after))
	must(s.t, err)
	return usage
}

// age makes all content look old, and returns a store without leases, as after a restart.
func (s store) age(cfg imagestore.Config) store {
	old := time.Now().Add(-2 * imagestore.Grace)
	must(s.t, filepath.Walk(s.dir, func(path string, _ os.FileInfo, err error) error {
		return errors.Join(err, os.Chtimes(path, old, old))
	}))
	cfg.Dir = s.dir
	return newStore(s.t, cfg)
}

func (s store) spooled() int {
	entries, err := os.ReadDir(filepath.Join(s.dir, "uploads"))
	must(s.t, err)
	return len(entries)
}

func roots(of ...digest.Digest) imagestore.Config {
	return imagestore.Config{Roots: func(context.Context) ([]digest.Digest, error) { return of, nil }}
}

func TestServes(t *testing.T) {
	s := newStore(t, imagestore.Config{Upstreams: func(_ context.Context, host string) (*imagestore.Upstream, error) {
		if host == "docker.io" || host == "registry.example:5000" {
			return &imagestore.Upstream{}, nil
		}
		return nil, nil
	}})
	for reference, want := range map[string][2]bool{ // serves, hosts
		"hub.example/till:1":                    {true, true},
		"hub.example:443/shop/till":             {true, true},
		"hub.example/my.app":                    {true, true},
		"other.example:8443/till":               {true, true},
		"hub.example:8443/till":                 {false, false},
		"nginx":                                 {true, false},
		"index.docker.io/library/nginx":         {true, false},
		"registry.example:5000/till":            {true, false},
		"registry.example/till":                 {false, false},
		"hub.example/docker.io/nginx":           {true, true},
		"hub.example/registry.example_5000/app": {true, true},
		"hub.example/unlisted.example/app":      {false, true},
		"hub.example/Till":                      {false, false},
		"":                                      {false, false},
	} {
		serves, err := s.Serves(t.Context(), reference)
		if got := [2]bool{serves, s.Hosts(reference)}; err != nil || got != want {
			t.Errorf("%q: got %v, %v, want %v", reference, got, err, want)
		}
	}
}

func TestBadPushesStoreNothing(t *testing.T) {
	s := newStore(t, imagestore.Config{})
	wantError(t, s.PutBlob(t.Context(), digest.FromString("a"), strings.NewReader("b")), imagestore.ErrMismatch)
	layer := s.blob("layer")
	absent, longer := layer, layer
	absent.Digest = digest.FromString("absent")
	longer.Size++
	for name, row := range map[string]struct {
		version  string
		manifest any
		want     error
	}{
		"missing layer":    {"1", s.manifest(absent), imagestore.ErrIncomplete},
		"missing platform": {"1", index(absent), imagestore.ErrIncomplete},
		"wrong size":       {"1", s.manifest(longer), imagestore.ErrInvalid},
		"wrong digest":     {absent.Digest.String(), s.manifest(layer), imagestore.ErrMismatch},
		"bad tag":          {"../1", s.manifest(layer), imagestore.ErrInvalid},
		"bad descriptor":   {"1", s.manifest(ocispec.Descriptor{Digest: "sha256:../x"}), imagestore.ErrInvalid},
		"schema 1":         {"1", specs.Versioned{SchemaVersion: 1}, imagestore.ErrInvalid},
		"too many layers":  {"1", s.manifest(slices.Repeat([]ocispec.Descriptor{layer}, imagestore.MaxChildren+1)...), imagestore.ErrInvalid},
		"too large":        {"1", strings.Repeat("x", imagestore.MaxManifestBytes), imagestore.ErrTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := s.put(row.version, row.manifest)
			wantError(t, err, row.want)
		})
	}
	names, err := s.Repositories(t.Context())
	if err != nil || len(names) > 0 || s.has("a") || s.has("absent") || s.spooled() > 0 {
		t.Errorf("something was stored: repositories %v, %v", names, err)
	}
}

func TestCollect(t *testing.T) {
	s := newStore(t, imagestore.Config{})
	released := s.push("1", index(s.image("", "released")))
	signature := s.manifest(s.blob("signature"))
	signature.Subject = &released
	s.push("", signature)
	moved := s.image("1", "moved")
	s.image("1", "tagged")
	s.blob("never named")
	for _, layer := range []string{"released", "moved"} {
		must(t, s.PutDerived(t.Context(), digest.FromString(layer), "delta", func(io.Writer) error { return nil }))
	}
	lost := digest.FromString("lost")
	s = newStore(t, imagestore.Config{Dir: s.dir, Roots: roots(released.Digest, lost).Roots})

	if usage := s.collect(imagestore.Grace / 2); usage.RemovedBytes != 0 {
		t.Errorf("removed within the grace period: %+v", usage)
	}
	usage := s.collect(2 * imagestore.Grace)
	if usage.RemovedBytes != moved.Size+int64(len("moved")+len("never named")) || !slices.Equal(usage.Missing, []digest.Digest{lost}) {
		t.Errorf("got %+v", usage)
	}
	for content, want := range map[string]bool{"released": true, "signature": true, "tagged": true, "moved": false, "never named": false} {
		if s.has(content) != want {
			t.Errorf("%s: kept should be %v", content, want)
		}
	}
	delta, err := s.OpenDerived(t.Context(), digest.FromString("released"), "delta")
	must(t, err)
	must(t, delta.Close())
	_, err = s.OpenDerived(t.Context(), digest.FromString("moved"), "delta")
	wantError(t, err, imagestore.ErrNotFound)
	_, err = s.Resolve(t.Context(), "hub.example/till@"+released.Digest.String())
	must(t, err)
	wantError(t, s.Delete(t.Context(), "till", released.Digest.String()), imagestore.ErrInUse)

	must(t, s.Delete(t.Context(), "till", "1"))
	s = newStore(t, imagestore.Config{Dir: s.dir})
	if usage := s.collect(2 * imagestore.Grace); usage.Bytes != 0 {
		t.Errorf("without tags and releases: %+v", usage)
	}
	if names, err := s.Repositories(t.Context()); err != nil || len(names) > 0 {
		t.Errorf("repositories %v, %v", names, err)
	}
}

func TestAnOldImageGetsTheGracePeriodWhenItLosesItsTag(t *testing.T) {
	s := newStore(t, imagestore.Config{})
	s.image("1", "old")
	s = s.age(imagestore.Config{})
	s.image("1", "new")
	s = newStore(t, imagestore.Config{Dir: s.dir})
	if s.collect(0); !s.has("old") {
		t.Error("the image went with its tag")
	}
}

func TestNothingIsCollectedOnIncompleteKnowledge(t *testing.T) {
	s := newStore(t, imagestore.Config{})
	image := s.image("", "layer")
	s = s.age(imagestore.Config{Roots: func(context.Context) ([]digest.Digest, error) { return nil, errors.New("not loaded") }})
	if _, err := s.Collect(t.Context(), time.Now()); err == nil || !s.has("layer") {
		t.Errorf("without roots: %v", err)
	}
	must(t, os.WriteFile(filepath.Join(s.dir, "blobs", "sha256", image.Digest.Encoded()), []byte("rot"), 0o600))
	s = s.age(roots(image.Digest))
	if _, err := s.Collect(t.Context(), time.Now()); err == nil || !s.has("layer") {
		t.Errorf("with a damaged manifest: %v", err)
	}
}

// Roots is called after the tags were read, so what happens in it is missed by the marking.
func TestUseDuringACollection(t *testing.T) {
	s := newStore(t, imagestore.Config{})
	untagged, layer := s.image("", "resolved"), s.blob("reused")
	s.blob("checked")
	s.blob("unused")
	s = s.age(imagestore.Config{Roots: func(ctx context.Context) ([]digest.Digest, error) {
		s.push("2", s.manifest(layer))
		_, checkErr := s.KeepBlob(ctx, digest.FromString("checked"))
		_, err := s.Resolve(ctx, "hub.example/till@"+untagged.Digest.String())
		return nil, errors.Join(checkErr, err)
	}})
	s.collect(0)
	if !s.has("resolved") || !s.has("reused") || !s.has("checked") || s.has("unused") {
		t.Error("the collection must take only the unused blob")
	}
}

// Whatever the order, a push that succeeds beside a collection leaves a whole image.
func TestPushRacesCollection(t *testing.T) {
	for range 20 {
		s := newStore(t, imagestore.Config{})
		manifest := s.manifest(s.blob("layer"))
		s = s.age(imagestore.Config{})
		var collecting sync.WaitGroup
		var collectErr error
		collecting.Go(func() { _, collectErr = s.Collect(t.Context(), time.Now()) })
		_, err := s.put("1", manifest)
		collecting.Wait()
		must(t, collectErr)
		if err != nil {
			wantError(t, err, imagestore.ErrIncomplete)
		} else if !s.has("layer") || !s.has("{}") {
			t.Fatal("the tag names an incomplete image")
		}
	}
}

func TestUploads(t *testing.T) {
	s := newStore(t, imagestore.Config{})
	var ids []string
	for range imagestore.MaxUploads {
		id, err := s.StartUpload(t.Context())
		must(t, err)
		ids = append(ids, id)
	}
	_, err := s.StartUpload(t.Context())
	wantError(t, err, imagestore.ErrBusy)
	must(t, s.RemoveAbandoned(t.Context(), time.Now()))
	upload, err := s.OpenUpload(ids[0])
	must(t, err)
	_, err = s.OpenUpload(ids[0])
	wantError(t, err, imagestore.ErrBusy)

	must(t, s.RemoveAbandoned(t.Context(), time.Now().Add(2*time.Hour)))
	if n := s.spooled(); n != 1 {
		t.Errorf("%d uploads are left, want the one in use", n)
	}
	must(t, upload.Append(strings.NewReader("other")))
	wantError(t, upload.Commit(t.Context(), digest.FromString("layer")), imagestore.ErrMismatch)
	upload.Close()
	for _, id := range []string{ids[0], ids[1], "../format.json"} {
		_, err = s.OpenUpload(id)
		wantError(t, err, imagestore.ErrNotFound)
	}
}

func TestUnusableStores(t *testing.T) {
	s := newStore(t, imagestore.Config{Replicated: true})
	_, err := s.Resolve(t.Context(), "hub.example/till:1")
	wantError(t, err, imagestore.ErrNoStorage)

	s = newStore(t, imagestore.Config{})
	s.blob("layer")
	must(t, os.WriteFile(filepath.Join(s.dir, "format.json"), []byte(`{"format":2}`), 0o600))
	s = s.age(imagestore.Config{})
	_, err = s.Collect(t.Context(), time.Now())
	wantError(t, err, versioned.ErrNewer)
	_, err = s.StartUpload(t.Context())
	wantError(t, err, versioned.ErrNewer)
}

func FuzzParseManifest(f *testing.F) {
	descriptor := `{"mediaType":"a/b","digest":"` + digest.FromString("").String() + `","size":0}`
	f.Add(ocispec.MediaTypeImageManifest, []byte(`{"schemaVersion":2,"config":`+descriptor+`,"layers":[`+descriptor+`]}`))
	f.Add("", []byte(`{"schemaVersion":2,"manifests":[`+descriptor+`],"subject":`+descriptor+`,"annotations":{"a":"b"}}`))
	f.Fuzz(func(t *testing.T, contentType string, raw []byte) {
		m, err := imagestore.ParseManifest(contentType, raw)
		if err != nil {
			return
		}
		again, err := imagestore.ParseManifest("", m.Raw)
		if err != nil || again.Descriptor.MediaType != m.Descriptor.MediaType || !bytes.Equal(m.Raw, raw) {
			t.Fatalf("the stored manifest reads differently: %v", err)
		}
		if imagestore.IsIndex(m.Descriptor.MediaType) != (m.Config == nil) {
			t.Fatal("both an image and an index, or neither")
		}
		for _, child := range m.Children() {
			must(t, child.Digest.Validate())
		}
	})
}
