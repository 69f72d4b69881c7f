package download

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/checktest"
)

// A push that names a version of atoll which sites would not find is refused, unless they have it already.
func TestCheck(t *testing.T) {
	dir := t.TempDir()
	b := NewBinaries(dir)
	var here string
	for _, name := range []string{"atoll-linux-amd64", "v2/atoll-linux-amd64"} {
		file := filepath.Join(dir, name)
		checktest.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
		checktest.NoError(t, os.WriteFile(file, []byte(name), 0o600))
		here = wire.DigestOf([]byte(name)).Hex()
		if found, ok := b.ByChecksum(here); !ok || found != file {
			t.Errorf("%s is found as %s", name, found)
		}
	}

	for _, row := range []struct {
		name    string
		binary  map[string]any
		had     bool
		refused bool
	}{
		{"here", map[string]any{"sha256": here}, false, false},
		{"not here", map[string]any{"sha256": strings.Repeat("0", 64)}, false, true},
		{"sites have it", map[string]any{"sha256": strings.Repeat("0", 64)}, true, false},
		{"elsewhere", map[string]any{"sha256": strings.Repeat("0", 64), "url": "https://downloads.example/atoll"}, false, false},
	} {
		bundle := wire.Bundle{App: "atoll", Objects: []map[string]any{{
			"apiVersion": "atoll.dev/v1", "kind": "ClusterVersion", "metadata": map[string]any{"name": "atoll"},
			"spec": map[string]any{"version": "v2", "programs": map[string]any{"amd64": row.binary}},
		}}}
		data, digest, err := bundle.Encode()
		checktest.NoError(t, err)
		before := map[string]map[string]wire.Digest{}
		if row.had {
			before["shop"] = map[string]wire.Digest{"atoll": digest}
		}
		if err := b.Check(&render.Result{Bundles: map[wire.Digest][]byte{digest: data}}, before); (err != nil) != row.refused {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}
