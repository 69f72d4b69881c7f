package imageserve

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/api/wire"
)

var errRefused = errors.New("not in the release that this site is assigned")

// access decides what a site may read: the images of its bundles, the entries of those indexes, and their blobs.
type access struct {
	cfg       Config
	images    memo[wire.Image]    // by bundle
	manifests memo[digest.Digest] // by index
	blobs     memo[digest.Digest] // by manifest
}

// reference returns the name under which the site's desired state has the image.
func (a *access) reference(ctx context.Context, site string, image digest.Digest) (string, error) {
	desired, err := a.cfg.Desired(ctx, site)
	if err != nil {
		return "", err
	}
	if desired == nil {
		desired = new(wire.Desired)
	}
	var unreadable error // one damaged bundle must not keep the site from the images of the others
	for _, app := range desired.Apps {
		if app.Bundle == "" {
			continue
		}
		images, err := a.images.get(string(app.Bundle), func() ([]wire.Image, error) { return a.readImages(app.Bundle) })
		if err != nil {
			unreadable = fmt.Errorf("read the bundle of app %s: %w", app.Name, err)
		}
		for _, named := range images {
			if named.Digest == wire.Digest(image) {
				return named.Reference, nil
			}
		}
	}
	if a.cfg.Other != nil {
		if reference, err := a.cfg.Other(ctx, site, image); reference != "" || err != nil {
			return reference, err
		}
	}
	if unreadable != nil {
		return "", unreadable
	}
	return "", refuse("image", image)
}

func (a *access) readImages(bundle wire.Digest) ([]wire.Image, error) {
	data, err := a.cfg.ReadBundle(bundle)
	if err != nil {
		return nil, err
	}
	var b struct {
		Images []wire.Image `json:"images"`
	}
	err = json.Unmarshal(data, &b)
	return b.Images, err
}

func (a *access) checkManifest(ctx context.Context, reference string, image, manifest digest.Digest) error {
	if manifest == image {
		return nil
	}
	entries, err := a.manifests.get(string(image), func() (entries []digest.Digest, _ error) {
		index, err := a.cfg.Images.Manifest(context.WithoutCancel(ctx), reference, image) // other sites wait for this call too
		for _, entry := range index.Manifests {
			entries = append(entries, entry.Digest)
		}
		return entries, err
	})
	if err == nil && !slices.Contains(entries, manifest) {
		return refuse("manifest", manifest)
	}
	return err
}

// checkBlob checks a chain of an image, a manifest and a blob.
func (a *access) checkBlob(ctx context.Context, reference string, chain []digest.Digest) error {
	image, manifest, blob := chain[0], chain[1], chain[2]
	if err := a.checkManifest(ctx, reference, image, manifest); err != nil {
		return err
	}
	blobs, err := a.blobs.get(string(manifest), func() (blobs []digest.Digest, _ error) {
		m, err := a.cfg.Images.Manifest(context.WithoutCancel(ctx), reference, manifest) // as above
		if m.Config != nil {
			blobs = append(blobs, m.Config.Digest)
		}
		for _, layer := range m.Layers {
			blobs = append(blobs, layer.Digest)
		}
		return blobs, err
	})
	if err == nil && !slices.Contains(blobs, blob) {
		return refuse("blob", blob)
	}
	return err
}

func refuse(kind string, d digest.Digest) error {
	return fmt.Errorf("%s %s is %w", kind, wire.Digest(d).Short(), errRefused)
}

// maxMemoItems bounds a memo to a few MiB.
const maxMemoItems = 32 << 10

// memo remembers lists by the digest of the document that has them, so an entry never becomes stale. Concurrent misses
// share one load; errors are not remembered.
type memo[T any] struct {
	mu      sync.Mutex
	entries map[string]func() ([]T, error)
	items   int
}

func (m *memo[T]) get(key string, load func() ([]T, error)) ([]T, error) {
	m.mu.Lock()
	entry, ok := m.entries[key]
	if !ok {
		if m.entries == nil || m.items > maxMemoItems {
			m.entries, m.items = map[string]func() ([]T, error){}, 0
		}
		entry = sync.OnceValues(func() ([]T, error) {
			list, err := load()
			m.mu.Lock()
			defer m.mu.Unlock()
			if m.items += 1 + len(list); err != nil {
				delete(m.entries, key)
			}
			return list, err
		})
		m.entries[key] = entry
	}
	m.mu.Unlock()
	return entry()
}
