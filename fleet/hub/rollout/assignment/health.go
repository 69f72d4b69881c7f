package assignment

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Verdict is how a site is doing with the apps that the rollout changes.
func (r *Rollout) Verdict(s *sites.Seat) rollout.Verdict {
	if !r.AssignedIn(AssignmentOf(s)) || !r.acceptedBy(s) {
		// The site has not accepted this assignment. Its report describes an earlier one, even if the bundle is the
		// same.
		return rollout.Changing
	}
	unassigned := 0 // reported apps
	worst := rollout.Healthy
	for _, st := range s.States {
		if r.Assesses(st.App) {
			unassigned++
			if st.Wanted == "" && !slices.ContainsFunc(s.Apps, func(a sites.ToldApp) bool { return a.App == st.App }) {
				worst = Worse(worst, RemovalVerdict(st.State))
			}
		}
	}
	for i, a := range s.Apps {
		if !r.Assesses(a.App) {
			continue
		}
		st, ok := reportedState(s.States, a.App, i)
		if ok {
			unassigned--
		}
		if s.Unfit[a.App] != "" {
			continue // an app that the site cannot run says nothing about the release
		}
		v := AppVerdict(st, ok && st.Wanted == a.Bundle)
		if v != rollout.Changing && !r.Policy.Undo && slices.Contains(r.KnownFailures[s.Site], a.App) {
			continue // this content failed here before the rollout
		}
		worst = Worse(worst, v)
	}
	if worst == rollout.Healthy && unassigned > 0 {
		return rollout.Changing // an app has yet to be removed
	}
	return worst
}

// reportedState finds an app's state. A site that has accepted its assignment reports the apps in the same order, so
// the index likely is tried first.
func reportedState(states []sites.AppState, app string, likely int) (sites.AppState, bool) {
	if likely >= len(states) || states[likely].App != app {
		if likely = slices.IndexFunc(states, func(st sites.AppState) bool { return st.App == app }); likely < 0 {
			return sites.AppState{}, false
		}
	}
	return states[likely], true
}

// Assesses reports whether an app counts towards a site's verdict. A rollout without apps may stand for the edit of one
// site, and then assesses the apps that the edit changes.
func (r *Rollout) Assesses(app string) bool {
	return (r.Covers(app) && (r.Changed == nil || r.Changed[app])) || (r.IsEmpty() && r.Changed[app])
}

// acceptedBy reports whether a site has the rollout's apps as they are assigned, whatever else it has yet to fetch.
func (r *Rollout) acceptedBy(s *sites.Seat) bool {
	return Accepted(s) || (s.ChangedApps != nil && !slices.ContainsFunc(s.ChangedApps, r.Covers))
}

// suspectsAt lists the rollout's apps that have failed at a site, or else those that have not settled there.
func (r *Rollout) suspectsAt(s *sites.Seat) []string {
	var failed, unsettled []string
	for _, st := range s.States {
		if !r.Assesses(st.App) || s.Unfit[st.App] != "" || slices.Contains(r.KnownFailures[s.Site], st.App) {
			continue
		}
		switch v := AppVerdict(st, true); {
		case v == rollout.Changing:
			unsettled = append(unsettled, st.App)
		case v != rollout.Healthy, st.Metrics == wire.MetricsBreached, st.Metrics == wire.MetricsUnreadable:
			failed = append(failed, st.App)
		}
	}
	if len(failed) > 0 {
		return failed
	}
	return unsettled
}

// busy reports whether a site is still applying an older release's version of one of the rollout's apps.
func (r *Rollout) busy(s *sites.Seat) bool {
	return slices.ContainsFunc(s.Apps, func(a sites.ToldApp) bool {
		if !r.Assesses(a.App) { // true of nearly all apps, so it is tested before the search
			return false
		}
		i := slices.IndexFunc(s.States, func(st sites.AppState) bool { return st.App == a.App })
		if s.Unfit[a.App] != "" || keptBack(s, a.App) || (i >= 0 && s.States[i].Wait != "" && s.States[i].Wait != wire.WaitStaging) {
			return false
		}
		if i < 0 {
			return true
		}
		v := AppVerdict(s.States[i], s.States[i].Wanted == a.Bundle)
		return v == rollout.Changing || v == rollout.Failing
	})
}

// starting reports whether a site says that an assigned app is still starting or waiting for a dependency.
func (r *Rollout) starting(s *sites.Seat) bool {
	return slices.ContainsFunc(s.States, func(st sites.AppState) bool {
		if s.Unfit[st.App] != "" {
			return false
		}
		onItsWay := st.State == wire.StateProgressing || st.State == wire.StateWaiting
		return onItsWay && r.Assesses(st.App) && slices.Contains(s.Apps, sites.ToldApp{App: st.App, Bundle: st.Wanted})
	})
}

// concerns reports whether a site has one of the rollout's apps. A rollout that names the release concerns all.
func (r *Rollout) concerns(s *sites.Seat) bool {
	return r.namesRelease || slices.ContainsFunc(s.Apps, func(a sites.ToldApp) bool { return r.Covers(a.App) }) ||
		slices.ContainsFunc(s.States, func(st sites.AppState) bool { return r.Covers(st.App) })
}

// AppVerdict converts a site's report on one app. current is whether the report is about the assigned bundle.
func AppVerdict(st sites.AppState, current bool) rollout.Verdict {
	switch {
	case !current:
		return rollout.Changing
	case st.State == wire.StateRolledBack:
		return rollout.RolledBack
	case st.State == wire.StateDegraded:
		return rollout.Failed
	case st.State == wire.StateFailed:
		return rollout.Failing
	case (st.State == wire.StateHealthy || st.State == wire.StateHeld) && st.Bundle == st.Wanted:
		return rollout.Healthy
	}
	return rollout.Changing
}

// RemovalVerdict converts a site's report on an app that the site is to remove.
func RemovalVerdict(state wire.State) rollout.Verdict {
	switch state {
	case wire.StateRolledBack:
		return rollout.RolledBack
	case wire.StateDegraded:
		return rollout.Failed
	}
	return rollout.Changing
}

// Worse returns the worse of two verdicts.
func Worse(a, b rollout.Verdict) rollout.Verdict {
	rank := []rollout.Verdict{rollout.Healthy, rollout.Changing, rollout.Failing, rollout.Failed, rollout.RolledBack}
	if slices.Index(rank, b) > slices.Index(rank, a) {
		return b
	}
	return a
}
