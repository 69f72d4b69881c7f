package alert

import (
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/alertapi"
)

const (
	// cannotTradeDelay outlasts the move of a database from a dead node.
	cannotTradeDelay = 30 * time.Second
	// atRiskDelay outlasts a reboot, and the restarts of a rolling upgrade.
	atRiskDelay = 5 * time.Minute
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
	f.Text, f.Remedy = state.Words()+": "+t.Text, t.RemedyFor(site.Name)
	return append(found, f)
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
