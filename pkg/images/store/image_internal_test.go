package store

import (
	"errors"
	"testing"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/internal/imagetest"
)

func TestParseName(t *testing.T) {
	d := digest.FromString("").String()
	for _, row := range []struct{ ref, name, tag, repository string }{
		{"nginx", "docker.io/library/nginx:latest", "docker.io/library/nginx:latest", "docker.io/library/nginx"},
		{"hub:8443/till:2@" + d, "hub:8443/till@" + d, "hub:8443/till:2", "hub:8443/till"},
		{"hub:8443/till@" + d, "hub:8443/till@" + d, "", "hub:8443/till"},
	} {
		name, tag, err := ParseName(row.ref)
		if err != nil || string(name) != row.name || string(tag) != row.tag || name.Repository() != row.repository {
			t.Errorf("%s: got %q, %q in %q, %v", row.ref, name, tag, name.Repository(), err)
		}
	}
}

func TestChoosePrefersTheNativePlatform(t *testing.T) {
	entry := func(arch, variant string) ocispec.Descriptor {
		return ocispec.Descriptor{Platform: &ocispec.Platform{OS: "linux", Architecture: arch, Variant: variant}}
	}
	got, err := choose([]ocispec.Descriptor{{}, entry("amd64", ""), entry("arm", "v7"), entry("arm64", "v8")}, "arm64")
	if err != nil || got.Platform == nil || got.Platform.Architecture != "arm64" {
		t.Errorf("got %+v, %v", got.Platform, err)
	}
}

func TestSpare(t *testing.T) {
	const gib = 1 << 30
	for name, row := range map[string]struct {
		disk
		want int64
	}{
		"a large disk keeps 7 %":              {disk{totalBytes: 100 * gib, freeBytes: 10 * gib}, 3 * gib},
		"a small disk keeps 5 % and 128 MiB":  {disk{totalBytes: 1000 << 20, freeBytes: 200 << 20}, 22 << 20},
		"few inodes leave nothing":            {disk{100 * gib, 50 * gib, 1000, 60}, 0},
		"a disk that is too full has nothing": {disk{totalBytes: 100 * gib, freeBytes: gib}, 0},
	} {
		if got := row.spare(); got != row.want {
			t.Errorf("%s: %d, want %d", name, got, row.want)
		}
	}
}

// FuzzResolve gives every request for a manifest the same answer, so an index refers to itself.
func FuzzResolve(f *testing.F) {
	img := imagetest.Build([]imagetest.Layer{{"a": nil}}, "amd64")
	for _, document := range img.Blobs {
		for _, config := range img.Blobs {
			f.Add(document, config)
		}
	}
	f.Fuzz(func(t *testing.T, document, config []byte) {
		got, err := resolve(img.Digest, "amd64", func(_ ocispec.Descriptor, manifest digest.Digest) ([]byte, error) {
			if manifest != "" {
				return config, nil
			}
			return document, nil
		})
		if err != nil {
			if !errors.Is(err, ErrUnusable) {
				t.Fatalf("error of no kind: %v", err)
			}
			return
		}
		for _, l := range got.Layers {
			if err := errors.Join(l.Digest.Validate(), l.DiffID.Validate(), l.ChainID.Validate()); err != nil || l.Size < 0 {
				t.Fatalf("accepted %+v: %v", l, err)
			}
		}
	})
}
