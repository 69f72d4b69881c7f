// Package dataimage packs a directory into an image that pods mount as an image volume.
//
// The image has one uncompressed layer. Its digest therefore depends on no compressor's version, and a node applies the
// next delta to the layer as it is stored. The files are read twice, for the digest and for the upload, so that neither
// memory nor a temporary file has to hold them.
package dataimage

import (
	"context"
	_ "crypto/sha256" // go-digest uses the hashes that are linked
	"encoding/json"
	"errors"
	"io"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"
	"oras.land/oras-go/v2"
)

// Push stores the image under a tag, and returns its digest. The tag changes last, so Push is safe to interrupt.
func (d *Directory) Push(ctx context.Context, to oras.Target, tag string) (digest.Digest, error) {
	layer, err := d.writeLayer(ctx, io.Discard)
	if err != nil {
		return "", err
	}
	err = d.pushLayer(ctx, to, layer)
	if err != nil {
		return "", err
	}
	version := specs.Versioned{SchemaVersion: 2}
	index := ocispec.Index{Versioned: version, MediaType: ocispec.MediaTypeImageIndex}
	for _, arch := range []string{"amd64", "arm64"} {
		platform := ocispec.Platform{OS: "linux", Architecture: arch}
		config, err := pushJSON(ctx, to, ocispec.MediaTypeImageConfig, ocispec.Image{
			Platform: platform, RootFS: ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{layer.Digest}},
		})
		if err != nil {
			return "", err
		}
		manifest, err := pushJSON(ctx, to, ocispec.MediaTypeImageManifest, ocispec.Manifest{
			Versioned: version, MediaType: ocispec.MediaTypeImageManifest, Config: config, Layers: []ocispec.Descriptor{layer},
		})
		if err != nil {
			return "", err
		}
		manifest.Platform = &platform
		index.Manifests = append(index.Manifests, manifest)
	}
	root, err := pushJSON(ctx, to, index.MediaType, index, tag)
	return root.Digest, err
}

func (d *Directory) pushLayer(ctx context.Context, to oras.Target, layer ocispec.Descriptor) error {
	exists, _ := to.Exists(ctx, layer) // an answer to HEAD has no message; the upload fails with the reason
	if exists {
		return nil
	}
	r, w := io.Pipe()
	var writer errgroup.Group
	writer.Go(func() error {
		sent, err := d.writeLayer(ctx, w)
		if err == nil && sent.Digest != layer.Digest {
			err = errChanged()
		}
		_ = w.CloseWithError(err) // always nil
		return err
	})
	pushErr := to.Push(ctx, layer, r)
	_ = r.Close() // ends the writer after a refusal
	err := writer.Wait()
	if err == nil || errors.Is(err, io.ErrClosedPipe) {
		return pushErr
	}
	return err
}

func pushJSON(ctx context.Context, to oras.Target, mediaType string, document any, tags ...string) (ocispec.Descriptor, error) {
	data, err := json.Marshal(document)
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	return oras.TagBytesN(ctx, to, mediaType, data, tags, oras.DefaultTagBytesNOptions)
}
