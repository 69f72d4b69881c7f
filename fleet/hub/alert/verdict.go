package alert

import (
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/pkg/status"
)

const (
	// cannotTradeDelay outlasts the move of a database from a dead node.
	cannotTradeDelay = 30 * time.Second
	// atRiskDelay outlasts a reboot, and the restarts of a rolling upgrade.
	atRiskDelay = 5 * time.Minute
	// afterOutageDelay is below the time in which CannotTrade resolves, so that no all-clear comes in between.
	afterOutageDelay = 10 * time.Second
	// onBatteryDelay outlasts a UPS's self-test. A battery lasts only minutes.
	onBatteryDelay = 15 * time.Second
	// firstReleaseDelay lets a new site download and start its apps.
	firstReleaseDelay = 15 * time.Minute
)

func isVerdict(alertType string) bool {
	return alertType == alertapi.CannotTrade || alertType == alertapi.TradeAtRisk
}

// appendVerdict appends the site's own verdict if that is bad. The cause is the subject, so that another cause is
// another problem, which no damping of the earlier one holds back.
func appendVerdict(found []Finding, site *api.Site, now time.Time) []Finding {
	st := &site.Status
	t := st.Verdict(now)
	if t == nil || t.State == wire.CanTrade || st.Recovery.AppsStopped() {
		return found
	}
	state := t.State
	if !t.Current() {
		state = t.LastState
	}
	f := Finding{Key: Key{Type: alertapi.TradeAtRisk, Subject: t.Cause}, Cause: t.Cause, Since: timeOf(t.Since), Delay: atRiskDelay, Stale: !t.Current()}
	switch {
	case t.Cause == string(status.LowBattery):
		f.Type, f.Critical, f.Delay = alertapi.CannotTrade, true, 0
	case t.Cause == string(status.OnBattery):
		f.Critical, f.Delay = true, onBatteryDelay
	case state == wire.CannotTrade && st.Current == "" && t.Cause != wire.CauseNoQuorum:
		f.Type, f.Critical, f.Delay = alertapi.CannotTrade, true, firstReleaseDelay
	case state == wire.CannotTrade:
		f.Type, f.Critical, f.Delay = alertapi.CannotTrade, true, cannotTradeDelay
	case t.Cause == wire.CauseNoQuorum:
		f.Critical, f.Delay = true, cannotTradeDelay
	case state == wire.CanTrade, t.Cause == wire.CauseNoApps:
		return found
	}
	if t.Server != "" { // the server has waited before it spoke, and so has the hub's probe
		f.Delay = 0
	}
	if f.Type == alertapi.CannotTrade {
		f.Release, f.Stopped = st.Desired, f.Since
		if t.StoppedAt != nil {
			f.Stopped = t.StoppedAt.Time
		}
	}
	f.Text, f.Remedy = state.Words()+": "+t.Text, t.RemedyFor(site.Name)
	return append(found, f)
}

// hastenAfterOutage shortens the wait for missing servers at a site that trades again after a CannotTrade alert.
func (s *State) hastenAfterOutage(now time.Time) {
	hasten := func(outage Key) {
		if outage.Type != alertapi.CannotTrade {
			return
		}
		if c := s.pending[Key{Type: alertapi.TradeAtRisk, Site: outage.Site, Subject: string(status.ServersMissing)}]; c != nil {
			c.Delay = min(c.Delay, afterOutageDelay)
		}
	}
	for key := range s.firing {
		hasten(key)
	}
	for key, r := range s.resolved {
		if now.Sub(r.at) < atRiskDelay {
			hasten(key)
		}
	}
}

// newVerdicts returns the sites for which a verdict has fired in this pass.
func (s *State) newVerdicts(now time.Time) map[string]bool {
	sites := map[string]bool{}
	for key, m := range s.firing {
		if isVerdict(key.Type) && m.fired.Equal(now) {
			sites[key.Site] = true
		}
	}
	return sites
}
