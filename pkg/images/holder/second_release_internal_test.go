package holder

import (
	"log/slog"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestAssignmentOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	h := New(Config{File: f.Path("node/agent/containerd/staged-images.json"), Log: slog.New(slog.DiscardHandler)})
	h.load()
	if h.assignment == nil || len(h.assignment.Images) != 2 {
		t.Errorf("the node is assigned %+v, want the images of the database and the till", h.assignment)
	}
}
