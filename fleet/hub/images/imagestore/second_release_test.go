package imagestore_test

import (
	"bytes"
	"path/filepath"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoreOfTheSecondRelease(t *testing.T) {
	const image = "hub.example/shop/db:1"
	ctx, hub := t.Context(), filepath.Join(t.TempDir(), "hub")
	_, err := backup.Restore(ctx, bytes.NewReader(releasedtest.Read(t, "882947c5/images.backup")), hub, nil)
	must(t, err)

	s := newStore(t, imagestore.Config{Dir: filepath.Join(hub, "images"), Roots: roots().Roots})
	must(t, s.Check(ctx))
	_, err = s.Collect(ctx, time.Now().AddDate(1, 0, 0)) // the old tag must protect its blobs
	must(t, err)
	tagged, err := s.Resolve(ctx, image)
	must(t, err)
	manifest, err := s.Manifest(ctx, image, tagged.Digest)
	must(t, err)
	for _, want := range []digest.Digest{manifest.Config.Digest, manifest.Layers[0].Digest} {
		blob, err := s.OpenBlob(ctx, image, want)
		must(t, err)
		if got, err := digest.FromReader(blob); err != nil || got != want {
			t.Errorf("the blob %s reads as %s, %v", want, got, err)
		}
		must(t, blob.Close())
	}
}
