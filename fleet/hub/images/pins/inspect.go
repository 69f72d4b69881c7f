package pins

import (
	"context"
	"encoding/json"
	"io"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/internal/pinning"
	"github.com/atollhq/atoll/fleet/internal/team"
)

const (
	inspectTimeout = 10 * time.Second
	maxPlatforms   = 32      // of an index that are read
	maxConfig      = 4 << 20 // bytes
)

// Inspect implements pinning.Resolver. The store keeps the manifests, so a registry is asked once for each image.
func (s *Service) Inspect(ctx context.Context, images []wire.Image) map[wire.Digest][]pinning.Platform {
	var mu sync.Mutex
	all := map[wire.Digest][]pinning.Platform{}
	var jobs []func(context.Context)
	seen := map[wire.Digest]bool{}
	for _, image := range images {
		if seen[image.Digest] || !s.mayLookUp(image.Reference) || s.isForeign(team.From(ctx), image.Reference) {
			continue
		}
		seen[image.Digest] = true
		jobs = append(jobs, func(ctx context.Context) {
			if platforms, err := s.platforms(ctx, image); err == nil {
				mu.Lock()
				defer mu.Unlock()
				all[image.Digest] = platforms
			}
		})
	}
	runAll(ctx, inspectTimeout, jobs)
	return all
}

func (s *Service) platforms(ctx context.Context, image wire.Image) ([]pinning.Platform, error) {
	top, err := s.Store.Manifest(ctx, image.Reference, digest.Digest(image.Digest))
	if err != nil {
		return nil, err
	}
	if top.Config != nil {
		config, _ := s.readConfig(ctx, image.Reference, *top.Config)
		return []pinning.Platform{{Arch: config.Architecture, Blobs: sizes(top)}}, nil
	}
	var platforms []pinning.Platform
	for _, child := range top.Manifests {
		if !forNodes(child.Platform) { // each further manifest would count against an upstream's rate limit
			continue
		}
		arch := ""
		if child.Platform != nil {
			arch = child.Platform.Architecture
		}
		if len(platforms) == maxPlatforms {
			break
		}
		manifest, err := s.Store.Manifest(ctx, image.Reference, child.Digest)
		if err != nil {
			return nil, err
		}
		blobs := sizes(manifest)
		blobs[image.Digest] = top.Descriptor.Size
		platforms = append(platforms, pinning.Platform{Arch: arch, Blobs: blobs})
	}
	return platforms, nil
}

func sizes(m imagestore.Manifest) map[wire.Digest]int64 {
	blobs := map[wire.Digest]int64{wire.Digest(m.Descriptor.Digest): m.Descriptor.Size}
	if m.Config != nil {
		blobs[wire.Digest(m.Config.Digest)] = m.Config.Size
	}
	for _, layer := range m.Layers {
		blobs[wire.Digest(layer.Digest)] = layer.Size
	}
	return blobs
}

// forNodes reports whether some node could choose an entry of an index.
func forNodes(p *ocispec.Platform) bool {
	return p == nil || (p.OS == "linux" && (p.Architecture == "amd64" || p.Architecture == "arm64" || p.Architecture == "arm"))
}

// imageConfig is the part of an image's configuration that a push checks.
type imageConfig struct {
	Architecture string
	RootFS       ocispec.RootFS
}

// readConfig reports false if the config cannot be read; the site then finds out.
func (s *Service) readConfig(ctx context.Context, reference string, d ocispec.Descriptor) (config imageConfig, ok bool) {
	if d.Size > maxConfig {
		return config, false
	}
	blob, err := s.Store.OpenBlob(ctx, reference, d.Digest)
	if err != nil {
		return config, false
	}
	defer blob.Close()
	err = json.NewDecoder(io.LimitReader(blob, maxConfig)).Decode(&config)
	return config, err == nil || d.Size == 0
}
