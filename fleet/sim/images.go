package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/agent/images/imagefetch"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/retry"
)

// StageImage has all sites fetch an image at once, with a real site's client, and returns when each has verified every
// blob. image is the digest of a manifest that their release names. The files pass through dir and are not kept.
func (s *Sim) StageImage(ctx context.Context, image, dir string) error {
	s.mu.Lock()
	sites := slices.Clone(s.sites)
	s.mu.Unlock()
	g, ctx := errgroup.WithContext(ctx)
	for _, t := range sites {
		source := imagefetch.New(imagefetch.Config{HTTP: t.http, Base: channel.BaseURL, Log: s.cfg.Log})
		g.Go(func() error {
			own := filepath.Join(dir, t.name)
			for { // the release may not be assigned yet
				err := stageImage(ctx, source, image, own)
				if err == nil {
					return os.RemoveAll(own)
				}
				if errors.Is(err, imagesource.ErrNotFound) || !retry.Sleep(ctx, 3*time.Second) {
					return fmt.Errorf("site %s: %w", t.name, err)
				}
			}
		})
	}
	return g.Wait()
}

func stageImage(ctx context.Context, source imagesource.Source, image, dir string) error {
	data, err := source.Manifest(ctx, image, image)
	if err != nil {
		return err
	}
	var manifest ocispec.Manifest
	if err := json.Unmarshal(data, &manifest); err != nil {
		return err
	}
	for _, blob := range append([]ocispec.Descriptor{manifest.Config}, manifest.Layers...) {
		layer := imagesource.Layer{Image: image, Manifest: image, Digest: blob.Digest.String(), Size: blob.Size}
		if _, err := source.Fetch(ctx, imagesource.Request{Layer: layer, Dir: dir}); err != nil {
			return err
		}
	}
	return nil
}
