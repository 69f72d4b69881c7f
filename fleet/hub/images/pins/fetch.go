package pins

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// Images returns the images that a release has pinned, in a stable order.
func (s *Service) Images(ctx context.Context, release string) ([]Image, error) {
	rec, err := s.read(ctx, release)
	if rec == nil {
		return nil, err
	}
	var images []Image
	for _, app := range slices.Sorted(maps.Keys(rec.Apps)) {
		entries := rec.Apps[app].Images
		for _, reference := range slices.Sorted(maps.Keys(entries)) {
			if image := (Image{reference, entries[reference].Digest, rec.Apps[app].Team}); image.Digest != "" && !slices.Contains(images, image) {
				images = append(images, image)
			}
		}
	}
	return images, nil
}

// Image is a reference with the digest that a release gives it.
type Image struct {
	Reference string
	Digest    wire.Digest
	Team      string // whose credentials fetch the image; empty for the platform
}

// Fetch returns when the store holds all of an image for the platforms that atoll runs on.
func (s *Service) Fetch(ctx context.Context, image Image) error {
	ctx = team.With(ctx, image.Team)
	manifests := []digest.Digest{digest.Digest(image.Digest)}
	for i := 0; i < len(manifests) && i <= maxPlatforms; i++ {
		m, err := s.Store.Manifest(ctx, image.Reference, manifests[i])
		if err != nil {
			return err
		}
		for _, child := range m.Manifests {
			if p := child.Platform; p == nil || (p.OS == "linux" && (p.Architecture == "amd64" || p.Architecture == "arm64")) {
				manifests = append(manifests, child.Digest)
			}
		}
		if m.Config == nil {
			continue
		}
		for _, blob := range append([]ocispec.Descriptor{*m.Config}, m.Layers...) {
			if err := s.fetchBlob(ctx, image.Reference, blob.Digest); err != nil {
				return err
			}
		}
	}
	return nil
}

// fetchBlob reads the last byte, which the store holds back until the blob is verified and stored.
func (s *Service) fetchBlob(ctx context.Context, reference string, d digest.Digest) error {
	blob, err := s.Store.OpenBlob(ctx, reference, d)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, io.NewSectionReader(blob, max(blob.Size()-1, 0), min(blob.Size(), 1)))
	return errors.Join(err, blob.Close())
}
