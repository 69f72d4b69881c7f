package agent_test

import (
	"context"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// judgeTrade restarts the site with a verdict: the site trades while it has the ConfigMap route, and not firewall.
func (s *shop) judgeTrade() {
	s.deleteForeignWorkloads()
	s.trade = func(ctx context.Context) wire.Trade {
		has := func(name string) bool {
			_, err := s.api.kube.CoreV1().ConfigMaps(s.name).Get(ctx, name, metav1.GetOptions{})
			return err == nil
		}
		if !has("route") || has("firewall") {
			return wire.Trade{State: wire.CannotTrade, Cause: "CheckFailed", Text: "check sale fails"}
		}
		return wire.Trade{State: wire.CanTrade}
	}
	s.restart(0, 0)
}

func (s *shop) configApp(app string, names ...string) wire.Bundle {
	b := wire.Bundle{App: app, Namespace: &wire.Namespace{Name: s.name}}
	for _, name := range names {
		b.Objects = append(b.Objects, agenttest.ConfigMap(s.name, name, nil))
	}
	return b
}

func (s *shop) awaitTradeRollback(apps ...string) {
	s.t.Helper()
	for _, app := range apps {
		if st := s.await(app, wire.StateRolledBack); !strings.Contains(st.Text, "could not trade after this release: check sale fails") {
			s.t.Errorf("%s says %q", app, st.Text)
		}
	}
	if t := s.trade(s.t.Context()); t.State != wire.CanTrade {
		s.t.Fatalf("after the rollback: %+v", t)
	}
}

func TestClosingReleaseRollsBackWhole(t *testing.T) {
	s := openShop(t, 2)
	s.judgeTrade()
	routes, undo := s.configApp("routes", "route"), s.hookJob("undo", wire.PreRollback)
	s.applied(s.release(s.withHooks("0"), routes))
	s.applied(s.release(s.withHooks("1", undo), routes))

	security := s.configApp("security", "firewall")
	security.Guards.KeepOnRemoval = true
	s.release(s.withHooks("2"), routes, security)
	s.finishes("undo", "2", true)
	s.awaitTradeRollback("pos", "security")

	// Neither another leader nor an unrelated push tries the release again.
	s.restart(1, 0)
	signs := s.configApp("signs", "sign")
	s.release(s.withHooks("2"), routes, security, signs)
	s.await("signs", wire.StateHealthy)
	if s.awaitTradeRollback("pos", "security"); s.version() != "1" {
		t.Fatalf("pos is at version %q", s.version())
	}

	s.applied(s.release(s.withHooks("2"), routes, s.configApp("security", "corrected"), signs))
}

func TestClosingChangeRollsBackPastGuards(t *testing.T) {
	s := openShop(t, 1)
	s.judgeTrade()
	s.applied(s.release(s.configApp("routes", "route")))
	s.applied(s.release(s.configApp("routes", "route", "a")))
	s.release(s.configApp("routes", "route", "firewall", "b", "c")) // going back deletes more than maxDeletePercent
	s.awaitTradeRollback("routes")

	held := s.configApp("routes", "route", "firewall")
	held.Progress.Hold = true
	s.reports(s.release(held), wire.StateDegraded, "not rolled back, although")
	s.applied(s.release(s.configApp("routes", "route")))

	planned := s.configApp("routes", "route", "firewall")
	planned.Progress.IgnoreVerdict = true
	s.applied(s.release(planned))
}

func TestRestoreKeepsATradeRollback(t *testing.T) {
	s := openShop(t, 1)
	s.judgeTrade()
	routes, signs, security := s.configApp("routes", "route"), s.configApp("signs", "sign"), s.configApp("security", "firewall")
	s.applied(s.release(routes))
	s.applied(s.release(routes, signs))
	s.release(security, signs)
	s.awaitTradeRollback("routes", "security")
	saved := s.savedReleases()

	s = s.blank(1, routes)
	s.judgeTrade()
	s.applied(s.release(security, signs))
	// A real restore keeps the apps stopped, so the closing app has never been healthy there.
	if _, err := s.api.etcd.Delete(t.Context(), s.prefix+"/trial/security"); err != nil {
		t.Fatal(err)
	}
	s.restoreReleases(saved)
	s.awaitTradeRollback("routes", "security")
	s.eventually("the restore ends", func() bool { return s.boxes[0].RecoveryProgress().Done })
}
