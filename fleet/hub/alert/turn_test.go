package alert_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func (w *world) reboot(node int) {
	st := &w.sites[0].Status
	st.HostUpdate, st.Storage = &api.SiteHostUpdate{Name: "patches"}, &api.SiteStorage{Problem: "volume shop/db is degraded"}
	st.TakeTurn(wire.Turn{Operation: "host update", Node: st.Nodes[node].Name}, w.now)
	w.setNode(0, node, false)
	w.setVerdict(0, wire.AtRisk, "ServersMissing", "")
}

func (w *world) expectSome(text string) {
	w.t.Helper()
	var got []string
	for _, m := range w.got {
		got = append(got, m.View.Summary)
	}
	if !strings.Contains(fmt.Sprint(got), text) {
		w.t.Errorf("no message has %q: %q", text, got)
	}
}

func TestOrderedRebootsPageNobody(t *testing.T) {
	w := newWorld(t, 1)
	st := &w.sites[0].Status
	for node := range 3 {
		w.reboot(node)
		w.run(10 * time.Minute)
		w.setNode(0, node, true)
		st.TakeTurn(wire.Turn{}, w.now)
		w.run(30 * time.Second)
	}
	st.Storage = nil
	w.setVerdict(0, wire.CanTrade, "", "")
	w.expect()
	w.setNode(0, 2, false)
	w.run(30 * time.Second)
	w.expect("firing critical store-0: node n3 is down (2 of 3 nodes ready)")
}

func TestAVolumeThatMovesForARebootPagesOnlyIfItStaysAway(t *testing.T) {
	w := newWorld(t, 1)
	w.reboot(0)
	volumeIs := func(state string, lasting time.Duration) {
		w.sites[0].Status.Storage = &api.SiteStorage{Volumes: []api.SiteVolume{{Claim: "shop/db", State: state}}}
		w.run(lasting)
	}
	for range 3 {
		volumeIs("degraded", time.Minute)
		volumeIs("unavailable", 15*time.Second)
	}
	w.expect()
	w.run(30 * time.Second)
	w.expectSome("volume shop/db is unavailable")
}

func TestAnOverdueRebootIsNamed(t *testing.T) {
	for _, givenUp := range []bool{false, true} {
		w := newWorld(t, 1)
		w.reboot(0)
		w.run(14 * time.Minute)
		if w.expect(); givenUp {
			w.sites[0].Status.TakeTurn(wire.Turn{}, w.now)
		}
		w.run(70 * time.Second)
		w.expectSome("node n1 is down (2 of 3 nodes ready); the host update patches of node n1 is overdue")
	}
}

func TestAFailureBesideARebootPages(t *testing.T) {
	for text, fail := range map[string]func(*world){
		"node n2 is down": func(w *world) { w.setNode(0, 1, false) },
		"CheckFailed":     func(w *world) { w.setVerdict(0, wire.CannotTrade, "CheckFailed", "") },
		"OnBattery":       func(w *world) { w.setVerdict(0, wire.AtRisk, "OnBattery", "") },
	} {
		w := newWorld(t, 1)
		w.reboot(0)
		fail(w)
		w.run(40 * time.Second)
		w.expectSome(text)
	}
}

func TestASingleServerIsAwayForItsReboot(t *testing.T) {
	w := newWorld(t, 1)
	w.sites[0].Status.Nodes = w.sites[0].Status.Nodes[:1]
	w.reboot(0)
	w.setPhase(0, api.PhaseAway)
	w.run(14 * time.Minute)
	w.expect()
	w.run(70 * time.Second)
	w.expectSome("is offline; the host update patches of node n1 is overdue")
}

func TestAMigrationPagesOnlyIfTheAppStaysAway(t *testing.T) {
	w := newWorld(t, 1)
	w.sites[0].Status.TakeTurn(wire.Turn{Operation: "volume migration", Node: "n1"}, w.now)
	w.setVerdict(0, wire.CannotTrade, "VolumeMigrating", "an app is stopped")
	w.run(5 * time.Minute)
	w.expect()
	w.sites[0].Status.TakeTurn(wire.Turn{}, w.now)
	w.setVerdict(0, wire.CannotTrade, "AppStopped", "db is not running")
	w.run(2 * time.Minute)
	w.expectSome("cannot trade: AppStopped")
}
