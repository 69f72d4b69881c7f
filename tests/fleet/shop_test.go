package fleet_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// The story of one whole shop. Each chapter asserts what the till on the LAN sees, and that the status agrees.
func TestShop(t *testing.T) {
	tier.Smoke(t, 460*time.Second)
	s := openShop(t, shopOptions{})
	s.awaitVerdict(s.nodes[0], wire.CanTrade, "", "its trade check passes")
	for _, chapter := range []struct {
		name string
		play func()
	}{
		{"requests pass through kine", s.requestsPassThroughKine},
		{"a ready till refuses sales", s.readyTillRefusesSales},
		{"every node restarts", s.restartInTurn},
		{"the database's node dies while the uplink is cut", s.databaseNodeDiesOffline},
		{"two servers die", s.twoServersDie},
		{"the shop burns down", s.restoreAfterFire},
	} {
		s.logf("=== %s", chapter.name)
		chapter.play()
	}
	s.awaitVerdict(s.nodes[0], wire.CanTrade, "", "its trade check passes")
	s.wantAllSales()
}
