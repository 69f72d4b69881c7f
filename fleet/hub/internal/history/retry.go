package history

import (
	"slices"

	"github.com/atollhq/atoll/fleet/sites"
)

// A site that has rolled back several apps for its trade tries all of them again, as they are assigned, once one of
// them changes. So that assignment must hold no stopped content: the site could close for the same fault again, and
// would vouch for a combination that no other site gets.

// ContentReader returns the content of a release, or nil if there is no such release.
type ContentReader func(release string) (Bundles, error)

// Retried lists the apps that a site has rolled back for its trade, and tries again when some of its apps change.
func Retried(s *sites.Seat, changes func(app string) bool) (apps []string) {
	if !slices.ContainsFunc(s.States, func(st sites.AppState) bool { return st.StoppedTrade && changes(st.App) }) {
		return nil
	}
	for _, st := range s.States {
		if st.TradeRollback {
			apps = append(apps, st.App)
		}
	}
	return apps
}

// withdrawStopped changes a, the assignment by r, so that the stopped apps that the site would try again are at their
// approved release. A gate would not do: an app waits for a dependency that is withheld.
func (h *History) withdrawStopped(s *sites.Seat, r *Rollout, a, approved Assignment, contentOf ContentReader) error {
	held := func(r *Rollout) bool { return r != nil && r.Policy.Hold }
	for _, app := range Retried(s, r.Assesses) {
		assigned, target := a.ReleaseOf(app), approved.ReleaseOf(app)
		stopped := h.stoppedAt(assigned, app) || held(h.Owner(app))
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
