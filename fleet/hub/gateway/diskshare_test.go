package gateway

import (
	"errors"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/contract/diskkey"
)

func TestMayUnlock(t *testing.T) {
	nodes := []api.SiteNode{{Name: "n1", DiskID: "one", Ready: true}, {Name: "n2", DiskID: "two"}, {Name: "n3", Ready: true}}
	for _, row := range []struct {
		name  string
		phase api.Phase
		disk  diskkey.ID
		want  error
	}{
		{"the whole site went dark", api.PhaseAway, "one", nil},
		{"the site still works", api.PhaseConnected, "one", errSiteConnected},
		{"the node left before the site", api.PhaseAway, "two", errNodeWasDown},
		{"a removed node", api.PhaseAway, "three", errUnknownDisk},
		{"no ID", api.PhaseAway, "", errUnknownDisk},
		{"a revoked site", api.PhaseRevoked, "one", errUnknownDisk},
	} {
		if _, err := mayUnlock(api.SiteStatus{Phase: row.phase, Nodes: nodes}, row.disk); !errors.Is(err, row.want) {
			t.Errorf("%s: got %v, want %v", row.name, err, row.want)
		}
	}
}
