package holder

import (
	"log/slog"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredAssignment(t *testing.T) {
	f := releasedtest.Open(t, "993c5ade/site/staged-images.json")
	h := New(Config{File: f.Path("staged-images.json"), Log: slog.Default()})
	h.load()
	releasedtest.Whole(t, f.Read("staged-images.json"), h.assignment)
}
