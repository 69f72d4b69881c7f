package store

import (
	"testing"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

// Store.Hold needs containerd, so the record is put together here as it is there.
func TestRecorder(t *testing.T) {
	recorder.SaveJSON(t, "site/hold.json", images.Image{
		Name: Key{"hub.example/till:1", "amd64"}.record(),
		Labels: map[string]string{
			labelManaged: "managed", labelPinned: "pinned",
			labelRoot: digest.FromString("root").String(), labelBlob + "0": digest.FromString("layer").String(),
		},
	})
}
