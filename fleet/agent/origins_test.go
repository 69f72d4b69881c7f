package agent_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestPushesThatArriveTogetherAreJudgedApart(t *testing.T) {
	s := openShop(t, 1)
	s.judgeTrade()
	routes := s.configApp("routes", "route")
	s.applied(s.release(routes))

	s.hub.SetOrigins(map[string]wire.Origin{"menu": {Release: "r-000008"}, "signs": {Release: "r-000009"}})
	s.release(s.configApp("companion", "note"), s.configApp("menu", "dish"), routes, s.configApp("security", "firewall"), s.configApp("signs", "sign"))
	s.awaitTradeRollback("security", "companion")
	s.await("menu", wire.StateHealthy)
	s.await("signs", wire.StateHealthy)
}

func TestAPushThatNeedsTheBadOneWaits(t *testing.T) {
	s := openShop(t, 1)
	s.judgeTrade()
	routes, signs := s.configApp("routes", "route"), s.configApp("signs", "sign")
	s.applied(s.release(routes))

	signs.DependsOn = []string{"security"}
	s.hub.SetOrigins(map[string]wire.Origin{"security": {Release: "r-000008"}, "signs": {Release: "r-000009"}})
	s.release(routes, s.configApp("security", "firewall"), signs)
	s.awaitTradeRollback("security")
	s.eventually("signs wait for security", func() bool {
		st, _ := s.hub.State(s.name, "signs")
		return st.State == wire.StateWaiting && strings.Contains(st.Text, "security has stopped the trade")
	})
	if s.configMap(s.name, "sign") != nil {
		t.Error("signs run without their dependency")
	}

	s.release(routes, s.configApp("security", "rule"), signs)
	s.await("signs", wire.StateHealthy)
}

// The site has never run the undo's target, so only the hub can tell that the change is an undo.
func TestAnUndoThatClosesTheShopStands(t *testing.T) {
	s := openShop(t, 1)
	s.judgeTrade()
	s.applied(s.release(s.configApp("routes", "route", "wrong-prices")))

	s.hub.SetOrigins(map[string]wire.Origin{"routes": {Undo: true}})
	s.reports(s.release(s.configApp("routes", "route", "firewall")), wire.StateDegraded, "not rolled back, although")
	if s.configMap(s.name, "wrong-prices") != nil {
		t.Fatal("the undone content is active")
	}
}

func TestAnUnhealthyUndoStands(t *testing.T) {
	s := openShop(t, 1)
	s.judgeTrade()
	routes, undone := s.configApp("routes", "route"), judged(s.name, "yes, at the wrong prices")
	s.applied(s.release(undone, routes))

	s.hub.SetOrigins(map[string]wire.Origin{"pos": {Undo: true}})
	d := s.release(judged(s.name, "no"), routes)
	s.reports(d, wire.StateDegraded, "`atoll fleet rollout resume`")
	s.restart(0, 0)
	s.reports(d, wire.StateDegraded, "`atoll fleet rollout resume`")
	if s.till() != "no" {
		t.Fatalf("the till says %q", s.till())
	}

	s.applied(s.release(undone, routes)) // a resume, after which a failure is rolled back as usual
	s.release(judged(s.name, "no again"), routes)
	s.await("pos", wire.StateRolledBack)
}

func TestARevocationThatClosesTheShopStands(t *testing.T) {
	s := openShop(t, 1)
	s.judgeTrade()
	port := s.object("v1 Service", "lost", "spec: {type: LoadBalancer, ports: [{port: 8443}]}")
	routes, web := s.configApp("routes", "route"), s.teamApp("web", port)
	s.applied(s.release(s.guard(s.team()), routes, web))

	less := s.team()
	less.Spec.Ports = nil
	d := s.release(s.guard(less), routes, web)
	s.exists(false, port)
	s.create(agenttest.ConfigMap(s.name, "firewall", nil))
	s.reports(d, wire.StateDegraded, "not rolled back, although")
	s.exists(false, port)
}
