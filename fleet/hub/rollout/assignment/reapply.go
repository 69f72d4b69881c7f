package assignment

import (
	"slices"

	"github.com/atollhq/atoll/fleet/hub/sites"
)

// When a site stops trading, it may roll back several apps together. Once one of them changes, the site applies all of
// them again as they are assigned. That assignment must hold no stopped content: the site could close for the same
// fault again, and would vouch for a combination that no other site gets. A site does this
// separately for the platform's apps and for each team's.

// ContentReader returns the content of a release, or nil if there is no such release.
type ContentReader func(release string) (Bundles, error)

// Reapplied lists the apps that a site has rolled back for its trade, and may apply again when some of its apps change.
// The hub cannot tell which pushes reached a site together, so the list has all such apps of the same team.
func (l *Ledger) Reapplied(s *sites.Seat, changes func(app string) bool) (apps []string) {
	for _, st := range s.States {
		corrects := func(other sites.AppState) bool {
			return other.StoppedTrade && changes(other.App) && l.teamOf(other.App) == l.teamOf(st.App)
		}
		if st.TradeRollback && slices.ContainsFunc(s.States, corrects) {
			apps = append(apps, st.App)
		}
	}
	return apps
}

// teamOf returns the team that an app belongs to, or "" for the platform.
func (l *Ledger) teamOf(app string) string {
	r := l.CurrentRollout(app)
	if r == nil {
		return ""
	}
	return r.appsTeam()
}

// withdrawStopped changes a, the assignment by r, so that each stopped app that the site would apply again is at its
// approved release. Withholding the app with a gate would not do, because the apps that depend on it would wait for it.
func (l *Ledger) withdrawStopped(s *sites.Seat, r *Rollout, a, approved Assignment, contentOf ContentReader) error {
	held := func(r *Rollout) bool { return r != nil && r.Policy.Hold }
	for _, app := range l.Reapplied(s, r.Assesses) {
		assigned, target := a.ReleaseOf(app), approved.ReleaseOf(app)
		stopped := l.stoppedAt(assigned, app) || held(l.CurrentRollout(app))
		if r.Covers(app) || !stopped || !older(target, assigned) {
			continue
		}
		bundles, err := contentOf(target)
		if err != nil {
			return err
		}
		if len(bundles[app]) == 0 && stateOf(s, app).Bundle != "" {
			continue // as in Revert, the site must not lose a running app that no approved release has yet
		}
		if a.Overrides[app] = target; target == a.Release {
			delete(a.Overrides, app)
		}
	}
	return nil
}
