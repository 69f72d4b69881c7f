package holder

import (
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/pkg/internal/siteimages/peer"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	file := filepath.Join(t.TempDir(), "staged-images.json")
	recorder.Must(t, New(Config{File: file}).save(recorder.Fill(peer.Assignment{})))
	recorder.SaveFile(t, "site/staged-images.json", file)
}
