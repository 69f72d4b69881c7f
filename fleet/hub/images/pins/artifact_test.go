package pins_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestArtifactsAreRefused(t *testing.T) {
	w, version := newWorld(t), specs.Versioned{SchemaVersion: 2}
	config, layer := ocispec.DescriptorEmptyJSON, ocispec.DescriptorEmptyJSON
	checktest.NoError(t, w.hub.PutBlob(t.Context(), config.Digest, strings.NewReader("{}")))
	put := func(tag string, document any) ocispec.Descriptor {
		return checktest.Must(w.hub.PutManifest(t.Context(), "data", tag, "", checktest.Must(json.Marshal(document)))).Descriptor
	}
	for _, row := range []struct{ config, layer, want string }{
		{"application/vnd.cncf.helm.config.v1+json", ocispec.MediaTypeImageLayer, `its type is "application/vnd.cncf.helm`},
		{ocispec.MediaTypeImageConfig, "text/csv", `a layer has the type "text/csv"`},
		{ocispec.MediaTypeImageConfig, ocispec.MediaTypeImageLayer, "does not list its layers"},
	} {
		config.MediaType, layer.MediaType = row.config, row.layer
		manifest := put("single", ocispec.Manifest{Versioned: version, Config: config, Layers: []ocispec.Descriptor{layer}})
		put("index", ocispec.Index{Versioned: version, Manifests: []ocispec.Descriptor{manifest}})
		for _, reference := range []string{"hub.test/data:single", "hub.test/data:index"} {
			w.app("prices", "", reference)
			w.refused("prices/m.yaml", reference, row.want, "atoll fleet registry pack")
		}
	}
}
