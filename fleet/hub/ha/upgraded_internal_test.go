package ha

import (
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestReleasesWaitForOlderReplicas(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")})
	checktest.NoError(t, err)
	t.Cleanup(func() { _ = rows.Close() })
	leader := NewElector(Config{ID: "a", Sites: rows})
	for row, waits := range map[string]bool{
		`{"id":"b","url":"https://b","beat":7}`:                      true,
		`{"id":"b","url":"https://b","beat":8,"rolloutOwners":true}`: false,
	} {
		checktest.NoError(t, rows.ChangeObject(t.Context(), kindPeer, "b", func([]byte) ([]byte, error) { return []byte(row), nil }))
		if err := leader.CheckUpgraded(t.Context()); (err != nil) != waits {
			t.Errorf("%s: %v", row, err)
		}
	}
}
