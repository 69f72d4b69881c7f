package agent_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestARetryRunsAFailedHookOnceMore(t *testing.T) {
	s := openShop(t, 1)
	s.applied(s.release(s.withHooks("1")))
	migrate := s.hookJob("migrate", wire.PreUpgrade)
	d := s.release(s.withHooks("2", migrate))
	app := d.Apps[0].Name
	s.finishes("migrate", "1", false)
	s.await(app, wire.StateRolledBack)

	s.boxes[0].stop()
	s.hub.Retry(s.name, app)
	s.start(s.boxes[0], 0)
	s.reports(d, wire.StateProgressing, "pre-upgrade hook")
	s.finishes("migrate", "1", false)
	s.await(app, wire.StateRolledBack)

	// Neither a restart nor a later document with the same request starts a third attempt.
	s.restart(0, 0)
	s.hub.Retry(s.name, "another")
	s.eventually("the site has the later document", func() bool { return s.hub.First(s.name, app).Name != "" })
	s.await(app, wire.StateRolledBack)
	if s.live(migrate.Object) != nil { // the rollback has deleted the Job of the second attempt
		t.Fatal("the hook runs a third time")
	}

	s.hub.Retry(s.name, app)
	s.finishes("migrate", "1", true)
	s.reports(d, wire.StateHealthy, "")
}

func TestARetryIsJudgedByTheVerdict(t *testing.T) {
	s := openShop(t, 1)
	s.judgeTrade()
	base := s.configApp("base", "route")
	s.applied(s.release(base))
	s.release(base, s.configApp("policy", "firewall"))
	s.awaitTradeRollback("policy")

	s.hub.Retry(s.name, "policy")
	s.eventually("the release is back", func() bool { return s.configMap(s.name, "firewall") != nil })
	s.await("policy", wire.StateProgressing)
	s.awaitTradeRollback("policy")
}

// The first attempt fails by its own hook, and the second one only by the verdict.
func TestARetriedUnhealthyReleaseBecomesASuspect(t *testing.T) {
	s := openShop(t, 1)
	s.judgeTrade()
	s.applied(s.release(s.configApp("base", "route")))
	s.applied(s.release(s.configApp("base", "route", "menu")))
	next := s.configApp("base", "route", "firewall")
	next.Hooks = []wire.Hook{s.hookJob("migrate", wire.PreUpgrade)}
	d := s.release(next)
	s.finishes("migrate", "", false)
	s.reports(d, wire.StateRolledBack, "pre-upgrade hook")

	s.hub.Retry(s.name, "base")
	s.finishes("migrate", "", true)
	s.reports(d, wire.StateRolledBack, "could not trade")
}
