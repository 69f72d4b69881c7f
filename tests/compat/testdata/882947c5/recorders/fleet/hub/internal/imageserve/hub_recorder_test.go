package imageserve

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/hub/internal/imagestore"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

type layers struct {
	imagestore.Reader
	byDigest map[digest.Digest][]byte
}

type layer struct{ *bytes.Reader }

func (layer) Close() error { return nil }

func (l layers) OpenBlob(_ context.Context, _ string, d digest.Digest) (imagestore.Blob, error) {
	return layer{bytes.NewReader(l.byDigest[d])}, nil
}

func TestRecorderDelta(t *testing.T) {
	content := make([]byte, 256<<10)
	_, err := rand.NewChaCha8([32]byte{}).Read(content)
	recorder.Must(t, err)
	base, target := digest.FromString("base"), digest.FromString("target")
	dir := t.TempDir()
	d := newDeltas(Config{
		Images:  layers{byDigest: map[digest.Digest][]byte{base: content, target: slices.Concat(content, []byte("more"))}},
		Derived: imagestore.New(imagestore.Config{Dir: dir}),
		Scratch: func() (imagestore.Scratch, error) { return os.CreateTemp(t.TempDir(), "") },
	})
	offer, err := d.store(t.Context(), job{pair: pair{base, target}})
	if err != nil || offer == nil {
		t.Fatalf("no delta: %v", err)
	}
	recorder.SaveFile(t, "hub/deltas", dir)
}
