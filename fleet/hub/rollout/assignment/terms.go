package assignment

import (
	"cmp"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// An assignment says what a site stages, and its terms say when the site may activate that. The terms are the site's
// schedule and a gate for each app that the hub holds back or hurries. A gate lasts until the site has activated the app.

// Accepted reports whether a site has its current apps. It may still lack a later change of its terms.
func Accepted(s *sites.Seat) bool { return s.Accepted >= cmp.Or(s.AppsGeneration, s.Generation) }

// AcceptedApp is Accepted for one app.
func AcceptedApp(s *sites.Seat, app string) bool {
	return Accepted(s) || (s.ChangedApps != nil && !slices.Contains(s.ChangedApps, app))
}

// ScheduleOf returns a site's windows and freezes, or nil.
func (l *Ledger) ScheduleOf(s *sites.Seat) *schedule.Site {
	return l.Windows.For(s.Labels, s.TimeZone)
}

// Terms returns the terms that a site's current assignment should have. The controller stores them if they differ.
func (l *Ledger) Terms(s *sites.Seat) sites.Terms {
	if Ahead(s) {
		// New terms are a new generation, with which the site would go back to the hub's backup.
		return s.Terms
	}
	return l.currentTerms(s)
}

func (l *Ledger) currentTerms(s *sites.Seat) sites.Terms {
	t := sites.Terms{Jumps: s.Terms.Jumps, Retries: l.standingRetries(s), Origins: s.Terms.Origins}
	if site := l.ScheduleOf(s); site != nil {
		t.Schedule = site.Wire
	}
	for app := range s.Terms.Jumps {
		if jumps := jumpsOf(s, app); !slices.Equal(jumps, t.Jumps[app]) {
			t.Jumps = maps.Clone(t.Jumps)
			t.Jumps[app] = jumps
		}
	}
	for app, gate := range s.Terms.Gates {
		if _, retried := t.Retries[app]; retried && gate == (sites.Gate{Activation: wire.ActivateNow}) {
			continue // hurryRetries decides
		}
		if gate, keep := l.review(s, app, gate); keep {
			setGate(&t, app, gate)
		}
	}
	for _, app := range l.overriddenByEdit(s) {
		setGate(&t, app, sites.Gate{Activation: wire.ActivateNow})
	}
	for _, app := range l.stoppedBeforeActivation(s) {
		_, retried := t.Retries[app] // a halt lets the sites that have failed try again
		if _, ok := t.Gates[app]; !ok && !retried {
			setGate(&t, app, sites.Gate{Activation: wire.ActivateWithheld})
		}
	}
	l.hurryRetries(s, &t)
	return t
}

func setGate(t *sites.Terms, app string, gate sites.Gate) {
	if t.Gates == nil {
		t.Gates = map[string]sites.Gate{}
	}
	t.Gates[app] = gate
}

// review brings one gate up to date with the rollouts and the site's reports.
func (l *Ledger) review(s *sites.Seat, app string, gate sites.Gate) (_ sites.Gate, keep bool) {
	st := stateOf(s, app)
	// A gate normally ends when the app is activated. An upgrade of the cluster checks the gate again before each node,
	// so ActivateNow stays while the app is progressing.
	if activated(s, app) && (gate.Activation != wire.ActivateNow || st.State != wire.StateProgressing) {
		return gate, false
	}
	if gate.Back {
		return gate, true
	}
	r := l.CurrentRollout(app)
	switch assigned := r != nil && r.AssignedIn(AssignmentOf(s)); {
	case !Eligible(s):
		gate.Activation = wire.ActivateWithheld
	case assigned && !r.Policy.Stopped():
		if gate.Activation != wire.ActivateNow || !r.Spec.Override {
			gate.Activation = wire.ActivateQueued
		}
	case assigned && r.Policy.Undo, l.IsApproved(s.ReleaseOf(app), app):
		return gate, false // no rollout gives the site a turn any more, so its own window decides
	default:
		gate.Activation = wire.ActivateWithheld
	}
	return gate, true
}

// stoppedBeforeActivation lists the apps that a site has from a stopped rollout and has not activated. The edit of a site
// is a user's own decision, and goes ahead.
func (l *Ledger) stoppedBeforeActivation(s *sites.Seat) (apps []string) {
	if s.Edited || s.Pin != "" {
		return nil
	}
	for _, r := range l.Active {
		if !r.Policy.Hold || r.Policy.Undo || r.Queued() {
			continue
		}
		for _, app := range r.Apps {
			// The site may have unapproved content from an earlier rollout, which this one has replaced and which was
			// not stopped itself. That content is withheld too.
			if r.Assesses(app) && l.Unapproved(s.ReleaseOf(app), app) && !activated(s, app) {
				apps = append(apps, app)
			}
		}
	}
	// A site may still be staging content whose stopped rollout is no longer active. A suspended site also keeps undone
	// content, because an undo does not reassign it. Both are withheld.
	stopped := func(r *Rollout) bool { return r != nil && r.Policy.Stopped() }
	for _, st := range s.States {
		if (st.Wait == "" && AcceptedApp(s, st.App)) || (!l.stoppedAt(s.ReleaseOf(st.App), st.App) && !stopped(l.CurrentRollout(st.App))) {
			continue
		}
		if gate, keep := l.review(s, st.App, sites.Gate{}); keep && gate.Activation == wire.ActivateWithheld {
			apps = append(apps, st.App)
		}
	}
	return apps
}

// Unreleased reports whether a site is assigned an app that it will not activate unless a rollout lets it.
func (l *Ledger) Unreleased(s *sites.Seat, app string) bool {
	gate, gated := s.Terms.Gates[app]
	return gated && !gate.Back && !activated(s, app) && !l.IsApproved(s.ReleaseOf(app), app)
}

// stateOf returns a site's report on an app, or the zero value.
func stateOf(s *sites.Seat, app string) sites.AppState {
	if i := slices.IndexFunc(s.States, func(st sites.AppState) bool { return st.App == app }); i >= 0 {
		return s.States[i]
	}
	return sites.AppState{}
}

// activated reports whether a site has begun to apply, or to remove, an app as it is assigned.
func activated(s *sites.Seat, app string) bool {
	if !AcceptedApp(s, app) {
		return false
	}
	st := stateOf(s, app)
	i := slices.IndexFunc(s.Apps, func(a sites.ToldApp) bool { return a.App == app })
	return s.Unfit[app] != "" || (st.Wait == "" && (i < 0 || st.Wanted == s.Apps[i].Bundle))
}

// termsFor returns the terms with which r gives a site the assignment a. With queue, the site only stages r's apps.
func (l *Ledger) termsFor(s *sites.Seat, r *Rollout, a Assignment, queue bool) *sites.Terms {
	t := l.currentTerms(s)
	t.Jumps, t.Origins = l.jumpsAfter(s, a), l.originsAfter(s, r, a)
	maps.DeleteFunc(t.Gates, func(app string, _ sites.Gate) bool { return r.Covers(app) })
	if !queue && ((!r.Policy.Undo && !r.Spec.Override) || (t.Schedule == nil && s.Hold == nil && !downloadPaused(s))) {
		return &t
	}
	if r.Policy.Undo {
		for _, app := range r.Apps {
			if returnsTo(s, app, a.ReleaseOf(app)) {
				setGate(&t, app, sites.Gate{Activation: wire.ActivateNow, Back: true})
			}
		}
		return &t
	}
	gate := sites.Gate{Activation: wire.ActivateNow}
	if queue {
		gate.Activation = wire.ActivateQueued
	}
	for _, app := range r.Apps {
		setGate(&t, app, gate)
		// From here on, whatever a connected site activates is due to the override, and an undo has to take that back.
		// So the jump no longer records staged content.
		if jumps := t.Jumps[app]; !queue && len(jumps) > 0 && s.Phase == api.PhaseConnected {
			jumps[len(jumps)-1].Staged, jumps[len(jumps)-1].StagedBundle = "", ""
		}
	}
	return &t
}

// returnsTo reports whether a release takes an app back to what the site has run. Only that may skip the window.
func returnsTo(s *sites.Seat, app, release string) bool {
	if release == s.ReleaseOf(app) {
		return s.Terms.Gates[app].Back
	}
	_, skipped := jumpOver(s, app, release)
	return older(release, s.ReleaseOf(app)) && !skipped
}
