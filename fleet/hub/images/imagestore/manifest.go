package imagestore

import (
	_ "crypto/sha256" // go-digest uses the hashes that are linked
	_ "crypto/sha512"
	"encoding/json"
	"fmt"
	"mime"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	dockerManifest = "application/vnd.docker.distribution.manifest.v2+json"
	dockerIndex    = "application/vnd.docker.distribution.manifest.list.v2+json"
)

// IsIndex reports whether a media type is that of an index, in OCI's or Docker's format.
func IsIndex(mediaType string) bool {
	return mediaType == ocispec.MediaTypeImageIndex || mediaType == dockerIndex
}

// IsManifest reports whether ParseManifest reads a media type. Indexes count.
func IsManifest(mediaType string) bool {
	return IsIndex(mediaType) || mediaType == ocispec.MediaTypeImageManifest || mediaType == dockerManifest
}

// ParseManifest checks a manifest or an index. contentType is what the sender declared, and may be empty. The media
// type follows from the bytes alone, so that one digest cannot be an image for one client and an index for another.
// Errors: ErrInvalid, ErrTooLarge.
func ParseManifest(contentType string, raw []byte) (Manifest, error) {
	if len(raw) > MaxManifestBytes {
		return Manifest{}, errManifestTooLarge()
	}
	var doc struct {
		SchemaVersion           int
		MediaType, ArtifactType string
		Config, Subject         *ocispec.Descriptor
		Layers, Manifests       []ocispec.Descriptor
		Annotations             map[string]string
	}
	if json.Unmarshal(raw, &doc) != nil { // the decoder's error may quote what an upstream sent
		return Manifest{}, badManifest("it is not the JSON of a manifest")
	}
	if doc.MediaType == "" {
		doc.MediaType = ocispec.MediaTypeImageManifest
		if doc.Config == nil && doc.Manifests != nil {
			doc.MediaType = ocispec.MediaTypeImageIndex
		}
	}
	declared, _, _ := mime.ParseMediaType(contentType) // a type that does not parse declares nothing
	switch index := IsIndex(doc.MediaType); {
	case doc.SchemaVersion != 2 || !IsManifest(doc.MediaType):
		return Manifest{}, badManifest("only OCI manifests and Docker manifests of schema 2 are supported")
	case IsManifest(declared) && declared != doc.MediaType:
		return Manifest{}, badManifest("it was sent as " + declared + ", but is " + doc.MediaType)
	case index && (doc.Config != nil || len(doc.Layers) > 0), !index && len(doc.Manifests) > 0:
		return Manifest{}, badManifest("it mixes the fields of an image and an index")
	case !index && doc.Config == nil:
		return Manifest{}, badManifest("it has no config")
	case len(doc.Layers)+len(doc.Manifests) > MaxChildren:
		return Manifest{}, badManifest(fmt.Sprintf("it has more than %d layers or manifests", MaxChildren))
	}
	if doc.ArtifactType == "" && doc.Config != nil {
		doc.ArtifactType = doc.Config.MediaType
	}
	m := Manifest{
		Descriptor: ocispec.Descriptor{
			MediaType: doc.MediaType, Digest: digest.FromBytes(raw), Size: int64(len(raw)),
			ArtifactType: doc.ArtifactType, Annotations: doc.Annotations,
		},
		Raw: raw, Manifests: doc.Manifests, Config: doc.Config, Layers: doc.Layers, Subject: doc.Subject,
	}
	named := m.Children()
	if m.Subject != nil {
		named = append(named, *m.Subject)
	}
	for _, d := range named {
		if d.Digest.Validate() != nil || d.Size < 0 {
			return Manifest{}, badManifest("one of its descriptors has a malformed digest or a negative size")
		}
	}
	return m, nil
}

// Children returns what a manifest needs: its config and layers, or the manifests of an index.
func (m Manifest) Children() []ocispec.Descriptor {
	var config []ocispec.Descriptor
	if m.Config != nil {
		config = append(config, *m.Config)
	}
	return slices.Concat(config, m.Layers, m.Manifests)
}

// isForeign reports whether clients leave a layer out of a push. The store never calls the URLs of such a layer.
func isForeign(d ocispec.Descriptor) bool {
	return len(d.URLs) > 0 || strings.Contains(d.MediaType, ".nondistributable.") || strings.Contains(d.MediaType, ".foreign.")
}

func badManifest(why string) error {
	return remedy.Wrap(fmt.Errorf("%w manifest: %s", ErrInvalid, why), "build or copy the image with a current tool, such as `skopeo copy --format oci`")
}

func errManifestTooLarge() error {
	return remedy.Wrap(fmt.Errorf("the manifest is %w: the limit is %d MiB", ErrTooLarge, MaxManifestBytes>>20), "use fewer layers or annotations")
}
