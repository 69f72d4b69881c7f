package store

import (
	"slices"
	"testing"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredHold(t *testing.T) {
	record := releasedtest.Object[images.Image](t, "882947c5/site/hold.json")
	h := holdOf(record)
	if h.Key != (Key{"hub.example/till:1", "amd64"}) || h.Key.record() != record.Name || !h.Pinned ||
		h.Root != digest.FromString("root") || !slices.Equal(h.Blobs, []digest.Digest{digest.FromString("layer")}) {
		t.Errorf("the record reads as %+v", h)
	}
}
