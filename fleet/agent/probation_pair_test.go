package agent_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

func (s *shop) wantTradeFailure(app string, state wire.State, rollback bool) {
	s.t.Helper()
	st := s.await(app, state)
	if !st.Facts.Stated || !st.Facts.StoppedTrade || st.Facts.Rollback.Happens() != rollback {
		s.t.Errorf("%q has the facts %+v", st.Text, st.Facts)
	}
	if read := statustext.WithFacts(wire.AppStatus{Text: st.Text}).Facts; !read.StoppedTrade || read.Rollback != st.Facts.Rollback {
		s.t.Errorf("a hub of 0.6 misreads %q as %+v", st.Text, read)
	}
}

func TestAWithdrawnAppIsJudgedAgainWhenResumed(t *testing.T) {
	s := openShop(t, 1)
	s.judgeTrade()
	security := s.configApp("security", "firewall")
	s.applied(s.release(s.configApp("routes", "route")))
	s.applied(s.release(s.configApp("routes", "route", "a")))
	s.release(s.configApp("routes", "route", "a", "b"), security)
	s.wantTradeFailure("routes", wire.StateRolledBack, true)
	s.wantTradeFailure("security", wire.StateRolledBack, true)

	routes := s.configApp("routes", "route", "a", "c")
	s.applied(s.release(routes))
	s.release(routes, security)
	s.awaitTradeRollback("security")

	security.Progress.Hold = true
	s.release(routes, security)
	s.wantTradeFailure("security", wire.StateDegraded, false)
}
