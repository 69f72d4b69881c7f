package recovery_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/hosts"
)

func TestABusySiteTakesNoGuests(t *testing.T) {
	for want, busy := range map[string]func(*api.SiteStatus){
		"cannot trade: no sale": func(s *api.SiteStatus) { s.Trade = &api.SiteTrade{State: wire.CannotTrade, Text: "no sale"} },
		"updating its hosts":    func(s *api.SiteStatus) { s.HostUpdate = &api.SiteHostUpdate{State: hosts.Updating} },
	} {
		t.Run(want, func(t *testing.T) {
			w := newWorld(t)
			w.set("b", busy)
			w.refuses(toB, want)
			w.set("b", func(s *api.SiteStatus) { s.Trade, s.HostUpdate = &api.SiteTrade{State: wire.AtRisk}, nil })
			w.begin(toB)
		})
	}
}
