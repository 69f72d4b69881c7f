package pins

import (
	"context"
	"fmt"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/internal/remedy"
)

const dockerConfig = "application/vnd.docker.container.image.v1+json"

// refuseArtifact returns an error for content that containerd neither runs nor mounts, such as a Helm chart or the
// result of `oras push`. What cannot be read now passes, and is left to the sites.
func (s *Service) refuseArtifact(ctx context.Context, reference string, root digest.Digest) error {
	ctx, cancel := context.WithTimeout(ctx, adviceTimeout)
	defer cancel()
	why := s.whyArtifact(ctx, reference, root)
	if why == "" {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("sites can neither run nor mount this artifact: %s", why),
		"name a container image, or make one of the files with `atoll fleet registry pack`")
}

// whyArtifact passes an index as soon as one entry is an image, because each entry costs a request upstream.
func (s *Service) whyArtifact(ctx context.Context, reference string, root digest.Digest) (why string) {
	top, err := s.Store.Manifest(ctx, reference, root)
	if err != nil {
		return ""
	}
	if top.Config != nil {
		return s.whyNoImage(ctx, reference, top)
	}
	for _, child := range top.Manifests {
		if !forNodes(child.Platform) {
			continue
		}
		m, err := s.Store.Manifest(ctx, reference, child.Digest)
		if err != nil || m.Config == nil {
			return ""
		}
		why = s.whyNoImage(ctx, reference, m)
		if why == "" {
			break
		}
	}
	return why
}

func (s *Service) whyNoImage(ctx context.Context, reference string, m imagestore.Manifest) string {
	if t := m.Config.MediaType; t != ocispec.MediaTypeImageConfig && t != dockerConfig {
		return fmt.Sprintf("its type is %.100q", m.Descriptor.ArtifactType)
	}
	for _, layer := range m.Layers {
		t := layer.MediaType
		if !strings.HasPrefix(t, "application/vnd.oci.image.layer.") && !strings.HasPrefix(t, "application/vnd.docker.image.rootfs.") {
			return fmt.Sprintf("a layer has the type %.100q", t)
		}
	}
	config, ok := s.readConfig(ctx, reference, *m.Config)
	if ok && len(config.RootFS.DiffIDs) != len(m.Layers) {
		return "its configuration does not list its layers"
	}
	return ""
}
