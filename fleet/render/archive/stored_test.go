package archive_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/archive"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestStoredNeedsNoAddress(t *testing.T) {
	dir, digest := t.TempDir(), strings.Repeat("a", 64)
	checktest.NoError(t, os.Mkdir(filepath.Join(dir, digest), 0o700))
	checktest.NoError(t, os.WriteFile(filepath.Join(dir, digest, "fleet.yaml"), []byte("fleet: 1"), 0o600))
	fetcher := archive.New(dir, nil, archive.Limits{})
	if got := checktest.Must(fs.ReadFile(checktest.Must(fetcher.Stored("sha256:"+digest)), "fleet.yaml")); string(got) != "fleet: 1" {
		t.Errorf("read %q", got)
	}
	for _, checksum := range []string{"sha256:" + strings.Repeat("b", 64), "sha256:", "sha256:.."} {
		_, err := fetcher.Stored(checksum)
		if err == nil {
			t.Errorf("%s is stored", checksum)
		}
	}
}
