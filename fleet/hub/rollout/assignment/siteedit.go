package assignment

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// A push that only edits one site gets a rollout without apps. Each app keeps its current rollout, so the edit's
// rollout cannot assign older versions. A hold or an undo withdraws the edit instead: all releases then render the site
// as it was before.

// EditedSite returns the site whose edit is all that the rollout's release changes, or "".
func (r *Rollout) EditedSite() string { return r.change().Site }

// IsEditAfter reports whether the rollout is the edit of one site that came right after a release number.
func (r *Rollout) IsEditAfter(release int64) bool {
	return r.EditedSite() != "" && r.Change.Follows == ReleaseName(release)
}

// CanHoldEdit reports whether a hold may still keep the edit from its site. After a later push, or once the site has
// been healthy with the edit, an app that waits there may be waiting for another change.
func (r *Rollout) CanHoldEdit() bool { return r.IsActive() && r.PeakHealthy == 0 }

// WithdrawsEdit decides whether the edited site s is to be without the edit. withdrawn is whether it is so now.
func (r *Rollout) WithdrawsEdit(s *sites.Seat, withdrawn bool) bool {
	switch {
	case r.Policy.Undo:
		return true
	case !r.Policy.Hold || r.AwaitsParent:
		return false
	}
	return withdrawn || (r.CanHoldEdit() && len(r.activatedAt(s)) == 0)
}

// activatedAt lists the edit's apps for which the site has no change waiting.
func (r *Rollout) activatedAt(s *sites.Seat) (apps []string) {
	for app := range r.Changed {
		if activated(s, app) {
			apps = append(apps, app)
		}
	}
	slices.Sort(apps)
	return apps
}

// ReassignEdited is Reassign for a site whose edit r was just withdrawn or restored. Like any undo, going back skips
// the window, except for an app whose waiting change would skip the window too.
func (l *Ledger) ReassignEdited(s *sites.Seat, r *Rollout, now time.Time) (a Assignment, ok bool) {
	if !Eligible(s) {
		return Assignment{}, false
	}
	a, ok = l.Reassign(s, false, l.Approved(), now)
	if !ok || !r.Policy.Undo || Ahead(s) || (a.Terms.Schedule == nil && s.Hold == nil) {
		return a, ok
	}
	for _, app := range r.activatedAt(s) {
		setGate(a.Terms, app, sites.Gate{Activation: wire.ActivateNow, Back: true})
	}
	return a, true
}

// overriddenByEdit lists the apps whose waiting edit an administrator lets skip the site's windows. Activating an app
// also activates its assigned version, so apps that another rollout keeps back or has yet to approve are left out.
func (l *Ledger) overriddenByEdit(s *sites.Seat) (apps []string) {
	for _, r := range l.Active {
		if !r.Spec.Override || r.EditedSite() != s.Site || r.Policy.Stopped() || r.PeakHealthy > 0 || !Eligible(s) {
			continue
		}
		for app := range r.Changed {
			if !activated(s, app) && !keptBack(s, app) && !l.Unapproved(s.ReleaseOf(app), app) {
				apps = append(apps, app)
			}
		}
	}
	return apps
}

// NoteEditUndone puts into the status of an edit's rollout whether the edit is undone, and reports whether the status
// has changed. The planner does that only for active rollouts.
func (r *Rollout) NoteEditUndone(now time.Time) bool {
	s := &r.Status
	if r.IsActive() || r.Policy.Undo == (s.State == rollout.Undone) {
		return false
	}
	s.State, s.Since, s.Message = rollout.Done, now, "site "+r.EditedSite()+" gets the edit again"
	if r.Policy.Undo {
		s.State, s.Message = rollout.Undone, "undone: the edit of site "+r.EditedSite()+" is withdrawn"
	}
	return true
}
