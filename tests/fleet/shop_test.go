package fleet_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// The story of one whole shop. Each chapter asserts what the till on the LAN sees, and that the status agrees.
func TestShop(t *testing.T) {
	s := openShop(t, shopOptions{})
	s.awaitVerdict(s.nodes[0], wire.CanTrade, "", "its trade check passes")
	s.readyTillRefusesSales()
	s.databaseNodeDiesOffline()
	survivor := s.twoServersDie()
	noError(t, survivor.Stop(t.Context()))
	s.on(survivor, "member", "recover", "--last-survivor", "--yes")
	s.start(survivor)
	s.awaitSelling()
	s.wantAllSales()
	s.awaitVerdict(survivor, wire.AtRisk, "ServersMissing", "1 of 3 servers works")
}
