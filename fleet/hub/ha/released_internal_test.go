package ha

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
)

// Replicas of the release before run beside today's during an upgrade.
func TestReplicasOfReleases(t *testing.T) {
	for _, fixture := range []string{"882947c5/hub/replicas.jsonl", "993c5ade/hub/replicas.jsonl"} {
		rows := sitestest.Recorded(t, fixture)
		e := &Elector{cfg: Config{Sites: rows.Store}}
		rows.Whole(kindLead, "leader", checktest.Must(e.readLeader(t.Context())))
		if url := e.peerURL(t.Context(), "ID"); url != "URL" {
			t.Errorf("%s: the replica is at %q", fixture, url)
		}
	}
}
