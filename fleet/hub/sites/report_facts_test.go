package sites_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestRolloutsDecideByFacts(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		const sentence = "rolled back: " + statustext.TradeFailure + "check sale fails"
		s, site := open(), &api.Site{}
		site.Name = "oslo"
		_, err := s.Create(t.Context(), site)
		checktest.NoError(t, err)
		facts := wire.AppFacts{Stated: true, Rollback: wire.RolledBackFully, StoppedTrade: true}
		_, err = s.Report(t.Context(), site.Name, &wire.Report{Generation: 1, Apps: []wire.AppStatus{
			{Name: "of-0-6", State: wire.StateRolledBack, Text: sentence},
			{Name: "quotes", State: wire.StateDegraded, Text: sentence, Facts: wire.AppFacts{Stated: true}},
			{Name: "states", State: wire.StateRolledBack, Text: "other words", Facts: facts},
		}})
		checktest.NoError(t, err)
		for _, store := range []*sites.Store{s, open()} {
			var got []bool
			checktest.NoError(t, store.EachSeat(t.Context(), nil, func(seat *sites.Seat) {
				for _, st := range seat.States {
					got = append(got, st.TradeRollback)
				}
			}))
			if len(got) != 3 || !got[0] || got[1] || !got[2] {
				t.Errorf("rolled back for the trade: %v", got)
			}
		}
	})
}
