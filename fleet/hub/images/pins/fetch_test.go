package pins_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"testing"

	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestFetchTakesThePlatformsOfNodes(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	index := ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageIndex}
	for _, arch := range []string{"amd64", "arm64", "s390x"} {
		index.Manifests = append(index.Manifests, w.image(w.origin, "scale", arch, arch, "base", arch))
	}
	checktest.Must(w.origin.PutManifest(ctx, "scale", "1", index.MediaType, checktest.Must(json.Marshal(index))))
	w.app("scale", "", "UPSTREAM/scale:1")
	w.app("other", "", "unlisted.example/other:1")
	w.push()
	images := checktest.Must(w.service.Images(ctx, w.release()))
	if len(images) != 1 {
		t.Fatalf("the release has pinned %v", images)
	}
	w.servesLayers.Store(true)
	for i, status := range []int32{http.StatusUnauthorized, 0, http.StatusUnauthorized} {
		w.status.Store(status)
		if err := w.service.Fetch(ctx, images[0]); (i == 0 && !errors.Is(err, imagestore.ErrUnauthorized)) || (i > 0 && err != nil) {
			t.Fatalf("attempt %d: %v", i, err)
		}
	}
	for _, child := range index.Manifests {
		layer := checktest.Must(w.origin.Manifest(ctx, images[0].Reference, child.Digest)).Layers[1]
		if _, err := w.hub.KeepBlob(ctx, layer.Digest); (err != nil) != (child.Platform.Architecture == "s390x") {
			t.Errorf("the layer for %s: %v", child.Platform.Architecture, err)
		}
	}
}
