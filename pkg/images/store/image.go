package store

import (
	"bytes"
	"context"
	_ "crypto/sha256" // go-digest accepts only the algorithms that are linked
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// Limits on what a registry, the hub or a neighbour may send.
const (
	MaxDocumentBytes = 4 << 20 // an index, a manifest or a configuration
	maxLayers        = 512
	maxLayerBytes    = 1 << 40
	maxIndexDepth    = 4
)

var (
	// ErrMissing means that neither this node nor the place that was asked has a blob.
	ErrMissing = peers.Sentinel(peers.KindMissing, "no node of the site has it")
	// ErrUnusable means that the image cannot run on the architecture, or is no container image.
	ErrUnusable = peers.Sentinel("unusable", "the image is unusable")
)

// Name is a reference as containerd spells it: a full repository with either a tag or a digest.
type Name string

// ParseName converts a reference from a pod spec. A digest replaces the tag, which is returned separately. tag is empty
// if ref has only a digest.
func ParseName(ref string) (name, tag Name, err error) {
	named, err := reference.ParseNormalizedNamed(ref)
	if err != nil {
		return "", "", fmt.Errorf("image reference %q: %w", ref, err)
	}
	named = reference.TagNameOnly(named)
	if tagged, ok := named.(reference.Tagged); ok {
		tag = Name(named.Name() + ":" + tagged.Tag())
	}
	if digested, ok := named.(reference.Digested); ok {
		return Name(named.Name() + "@" + digested.Digest().String()), tag, nil
	}
	return tag, tag, nil
}

// Digest returns the digest in n, or "".
func (n Name) Digest() digest.Digest {
	_, d, _ := strings.Cut(string(n), "@")
	return digest.Digest(d)
}

// Repository returns n without its tag or digest.
func (n Name) Repository() string {
	if repository, _, ok := strings.Cut(string(n), "@"); ok {
		return repository
	}
	return string(n[:max(0, strings.LastIndexByte(string(n), ':'))])
}

// At returns the name of digest d in the repository of n.
func (n Name) At(d digest.Digest) Name { return Name(n.Repository() + "@" + d.String()) }

// Image is the documents of one image for one architecture, as its registry has them.
type Image struct {
	// Path leads from the digest that a name stands for, through any indexes, to the manifest.
	Path   []ocispec.Descriptor
	Config ocispec.Descriptor
	Layers []Layer
}

// Root is the digest that the image's name stands for.
func (i Image) Root() digest.Digest { return i.Path[0].Digest }

// Manifest is the last element of Path.
func (i Image) Manifest() ocispec.Descriptor { return i.Path[len(i.Path)-1] }

// Layer is one layer of an Image.
type Layer struct {
	Digest  digest.Digest `json:"digest"`
	Size    int64         `json:"size"`
	DiffID  digest.Digest `json:"diffID"`  // of the plain tar
	ChainID digest.Digest `json:"chainID"` // names the snapshot
}

// Getter fetches a document that the node lacks. For a configuration, manifest is the manifest that lists it.
type Getter func(ctx context.Context, document ocispec.Descriptor, manifest digest.Digest) ([]byte, error)

// Resolve reads the documents below root. Those that the node lacks come from get, are verified, and are stored under
// the Draft of ctx. get may be nil.
func (s *Store) Resolve(ctx context.Context, root digest.Digest, arch string, get Getter) (Image, error) {
	ctx = inNamespace(ctx)
	return resolve(root, arch, func(d ocispec.Descriptor, manifest digest.Digest) ([]byte, error) {
		if data, err := s.document(ctx, d.Digest); !errors.Is(err, ErrMissing) || get == nil {
			return data, err
		}
		data, err := get(ctx, d, manifest)
		if err != nil {
			return nil, err
		}
		blob := ocispec.Descriptor{Digest: d.Digest, Size: int64(len(data))}
		return data, s.writeDocument(ctx, blob, data)
	})
}

func (s *Store) writeDocument(ctx context.Context, d ocispec.Descriptor, data []byte) error {
	if d.Digest.Algorithm().FromBytes(data) != d.Digest {
		return fmt.Errorf("document %s: %w", d.Digest, ErrCorrupt)
	}
	return content.WriteBlob(ctx, s.client.ContentStore(), ingestOf(d.Digest), bytes.NewReader(data), d)
}

// document returns a small blob, verified. A corrupt one is dropped and counts as missing.
func (s *Store) document(ctx context.Context, d digest.Digest) ([]byte, error) {
	size, err := s.Size(ctx, d)
	if err != nil {
		return nil, err
	}
	if size > MaxDocumentBytes {
		return nil, fmt.Errorf("%w: document %s is larger than %d bytes", ErrUnusable, d, MaxDocumentBytes)
	}
	var data bytes.Buffer
	if err := s.Read(ctx, d, 0, &data); errors.Is(err, ErrCorrupt) {
		return nil, fmt.Errorf("%s: %w", d, ErrMissing)
	} else if err != nil {
		return nil, err
	}
	return data.Bytes(), nil
}

// resolve is Resolve without I/O of its own. read returns verified bytes.
func resolve(root digest.Digest, arch string, read func(ocispec.Descriptor, digest.Digest) ([]byte, error)) (Image, error) {
	var img Image
	for next := (ocispec.Descriptor{Digest: root}); len(img.Path) <= maxIndexDepth; {
		if err := next.Digest.Validate(); err != nil {
			return Image{}, fmt.Errorf("%w: digest %q: %w", ErrUnusable, next.Digest, err)
		}
		data, err := read(next, "")
		if err != nil {
			return Image{}, err
		}
		var doc struct {
			MediaType string               `json:"mediaType"`
			Manifests []ocispec.Descriptor `json:"manifests"`
			Config    *ocispec.Descriptor  `json:"config"`
			Layers    []ocispec.Descriptor `json:"layers"`
		}
		if err := json.Unmarshal(data, &doc); err != nil {
			return Image{}, fmt.Errorf("%w: manifest %s: %w", ErrUnusable, next.Digest, err)
		}
		self := ocispec.Descriptor{MediaType: doc.MediaType, Digest: next.Digest, Size: int64(len(data))}
		if doc.Config != nil {
			if !images.IsManifestType(self.MediaType) {
				self.MediaType = ocispec.MediaTypeImageManifest // the field is optional
			}
			img.Path, img.Config = append(img.Path, self), *doc.Config
			return img, img.readLayers(doc.Layers, read)
		}
		if !images.IsIndexType(self.MediaType) {
			self.MediaType = ocispec.MediaTypeImageIndex
		}
		img.Path = append(img.Path, self)
		if next, err = choose(doc.Manifests, arch); err != nil {
			return Image{}, err
		}
	}
	return Image{}, fmt.Errorf("%w: indexes are nested more than %d deep", ErrUnusable, maxIndexDepth)
}

func (i *Image) readLayers(layers []ocispec.Descriptor, read func(ocispec.Descriptor, digest.Digest) ([]byte, error)) error {
	if i.Config.Digest.Validate() != nil || i.Config.Size > MaxDocumentBytes || len(layers) > maxLayers {
		return fmt.Errorf("%w: it has more than %d layers, or no configuration of at most %d bytes",
			ErrUnusable, maxLayers, MaxDocumentBytes)
	}
	data, err := read(i.Config, i.Manifest().Digest)
	if err != nil {
		return err
	}
	var config struct {
		RootFS ocispec.RootFS `json:"rootfs"`
	}
	if json.Unmarshal(data, &config) != nil || len(config.RootFS.DiffIDs) != len(layers) {
		return remedy.Wrap(fmt.Errorf("%w: its configuration does not list its layers", ErrUnusable),
			"publish a container image; containerd neither runs nor mounts other artifacts")
	}
	chain := identity.ChainIDs(slices.Clone(config.RootFS.DiffIDs)) // it writes into its argument
	for n, l := range layers {
		layer := Layer{Digest: l.Digest, Size: l.Size, DiffID: config.RootFS.DiffIDs[n], ChainID: chain[n]}
		if layer.Digest.Validate() != nil || layer.DiffID.Validate() != nil || l.Size < 0 || l.Size > maxLayerBytes {
			return fmt.Errorf("%w: layer %d has an invalid digest or size", ErrUnusable, n)
		}
		i.Layers = append(i.Layers, layer)
	}
	return nil
}

// choose picks the entry of an index that containerd would pick on arch.
func choose(entries []ocispec.Descriptor, arch string) (ocispec.Descriptor, error) {
	matcher := platformOf(arch)
	var best *ocispec.Descriptor
	var offered []string
	for _, e := range entries {
		switch {
		case e.Platform != nil && !matcher.Match(*e.Platform):
			if e.Platform.OS != "unknown" && len(offered) < 16 { // attestations have that platform
				offered = append(offered, platforms.Format(*e.Platform))
			}
		case best == nil, e.Platform != nil && (best.Platform == nil || matcher.Less(*e.Platform, *best.Platform)):
			best = &e
		}
	}
	if best == nil {
		return ocispec.Descriptor{}, noPlatform(arch, fmt.Sprintf(", only %q", offered))
	}
	return *best, nil
}

func noPlatform(arch, detail string) error {
	return remedy.Wrap(fmt.Errorf("%w: its index has no entry for linux/%s%s", ErrUnusable, arch, detail),
		"build the image for linux/%s too, or keep the workload off such nodes with a nodeSelector on kubernetes.io/arch", arch)
}

func platformOf(arch string) platforms.MatchComparer {
	return platforms.Only(ocispec.Platform{OS: "linux", Architecture: arch})
}
