package alert_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func (w *world) setVerdict(site int, state wire.TradeState, cause, server string) {
	st := &w.sites[site].Status
	st.Current = "r-1"
	st.TakeTrade(wire.Trade{State: state, Cause: cause, Text: cause, Remedy: "try `atoll fleet site recover`"}, server, w.now)
}

func TestAFailoverSendsNoVerdict(t *testing.T) {
	w := newWorld(t, 1)
	w.setVerdict(0, wire.CannotTrade, "AppStopped", "")
	w.run(25 * time.Second)
	w.setVerdict(0, wire.AtRisk, "ServersMissing", "")
	w.run(4 * time.Minute)
	w.expect()
	w.run(2 * time.Minute)
	w.expect("firing warning store-0: at risk: ServersMissing")
}

func TestEveryChangeOfCauseIsSent(t *testing.T) {
	w := newWorld(t, 1)
	for i := range 8 {
		cause := []string{"CheckFailed", "AppStopped"}[i%2]
		w.setVerdict(0, wire.CannotTrade, cause, "")
		w.run(70 * time.Second)
		told := false
		for _, m := range w.got {
			told = told || (m.Event != "resolved" && strings.Contains(m.View.Summary, cause))
		}
		if !told {
			t.Fatalf("change %d, to %s: %+v", i, cause, w.got)
		}
		w.got = nil
	}
}

// The uplink flaps, so SiteLost is damped. Then two servers die, and then the last one.
func TestLostQuorumIsNoLostUplink(t *testing.T) {
	w := newWorld(t, 1)
	st := &w.sites[0].Status
	for range 2 {
		w.setVerdict(0, wire.CanTrade, "", "")
		w.setPhase(0, api.PhaseAway)
		st.OutdateTrade(w.now)
		w.run(6 * time.Minute)
		w.setPhase(0, api.PhaseConnected)
		w.run(time.Minute)
	}
	const lost = "critical store-0: the site is offline"
	w.expect("firing "+lost, "resolved "+lost, "firing "+lost)

	w.setPhase(0, api.PhaseAway)
	w.setVerdict(0, wire.CannotTrade, wire.CauseNoQuorum, "n2")
	w.run(10 * time.Second)
	sent := w.expect("resolved "+lost, "firing critical store-0: cannot trade: NoQuorum")
	if remedy := sent[1].View.Remedy; !strings.Contains(remedy, "site recover store-0") || !strings.Contains(remedy, "ssh store-0/n2") {
		t.Error(remedy)
	}
	for range 12 {
		w.setVerdict(0, wire.CannotTrade, wire.CauseNoQuorum, "n2")
		w.run(30 * time.Second)
	}
	const alone = "critical store-0: the site has no quorum, and only its server n2 reaches the hub"
	w.expect("firing " + alone)

	w.run(2 * time.Minute)
	w.expect("firing "+lost, "resolved "+alone) // the verdict stays as it was
}

func TestNoVerdictAlertForASiteThatIsNotMeantToTrade(t *testing.T) {
	w := newWorld(t, 3)
	w.setVerdict(0, wire.TradeUnknown, wire.CauseNoApps, "")
	w.setVerdict(1, wire.CannotTrade, "AppStopped", "")
	w.sites[1].Status.Recovery = &api.SiteRecovery{Stopped: true}
	w.setVerdict(2, wire.CannotTrade, "CheckFailed", "")
	w.sites[2].Status.Current = "" // its first release is on the way
	w.run(14 * time.Minute)
	w.expect()
	w.run(2 * time.Minute)
	w.expect("firing critical store-2: cannot trade: CheckFailed")
}

func TestARecoveryOnOneServerIsNoAllClear(t *testing.T) {
	w := newWorld(t, 1)
	w.setVerdict(0, wire.CannotTrade, wire.CauseNoQuorum, "")
	w.run(2 * time.Minute)
	w.expect("firing critical store-0: cannot trade: NoQuorum")
	w.setVerdict(0, wire.AtRisk, "ServersMissing", "")
	w.run(30 * time.Second)
	w.expect("resolved critical store-0: cannot trade: NoQuorum", "firing warning store-0: at risk: ServersMissing")
}

func TestAReturningOutageIsTrue(t *testing.T) {
	const closed = "critical store-0: cannot trade: CheckFailed"
	w := newWorld(t, 1)
	outage := func(release string) (began time.Time) {
		w.setVerdict(0, wire.CanTrade, "", "")
		w.run(2 * time.Minute)
		w.sites[0].Status.Desired = release
		w.setVerdict(0, wire.CannotTrade, "CheckFailed", "")
		began = w.now
		w.run(50 * time.Second)
		return began
	}
	outage("r-2")
	outage("r-2")
	w.expect("firing "+closed, "resolved "+closed, "firing "+closed)

	began := outage("r-2")
	w.expect()
	if since := w.state.Views(w.filter, 1)[0].Since; !since.Equal(began) {
		t.Errorf("the damped outage began at %s, and the alert says %s", began, since)
	}

	began = outage("r-3")
	sent := w.expect("resolved "+closed, "firing "+closed)
	if !sent[1].View.Since.Equal(began) {
		t.Errorf("the outage after a release began at %s, and the message says %s", began, sent[1].View.Since)
	}
}

func TestAnAlertGivesTheStartOfThePresentOutage(t *testing.T) {
	w := newWorld(t, 1)
	state := func(state wire.TradeState, cause string, lasts time.Duration) {
		w.setVerdict(0, state, cause, "")
		w.run(lasts)
	}
	state(wire.CanTrade, "", time.Minute)
	state(wire.CannotTrade, "CheckFailed", 20*time.Second)
	state(wire.CanTrade, "", 20*time.Second)
	began := w.now
	for _, cause := range []string{"CheckFailed", "AppStopped", "CheckFailed", "AppStopped"} {
		state(wire.CannotTrade, cause, map[string]time.Duration{"CheckFailed": 10 * time.Second, "AppStopped": 5 * time.Second}[cause])
		views := w.state.Views(w.filter, 1)
		if len(views) == 0 || !views[0].Since.Equal(began) {
			t.Fatalf("with %s, the outage began at %s, and the alerts are %+v", cause, began, views)
		}
	}
}
