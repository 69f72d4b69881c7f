package repository

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredManifest(t *testing.T) {
	f := releasedtest.Open(t, "993c5ade/site/manifest")
	b, err := decodeBackup("1", f.Read("compressed"))
	f.Must(err)
	releasedtest.Whole(t, f.Read("plain.json"), b)
}
