package assignment

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/prose"
)

// A release can be approved although every site rolled back: by a resume, or by a hub before 0.7. Such a release
// is no place to return to, so the default target of an undo is not always the previously approved release.

// undoTarget returns the default target of an undo for an app whose approved release is approved. It steps back over
// releases that have failed at every site, and names those in note. If every release has failed, the target is approved
// itself, and note warns of that.
func (l *Ledger) undoTarget(app, approved string) (target, note string) {
	if approved == "" {
		return l.unapprovedTarget(app)
	}
	var skipped []string
	for target = approved; target != ""; {
		earlier := l.RolloutFor(target, app)
		if earlier == nil || !earlier.failedEverywhere() {
			break
		}
		skipped = append(skipped, fmt.Sprintf("%s (failed at %s)", earlier.Spec.Release, prose.Count(earlier.Status.Failures, "site")))
		target = l.BaselineOf(earlier, app)
		if !older(target, earlier.since()) {
			// A user may have undone a rollout to a newer release. Following such a baseline would lead in a circle.
			target = ""
		}
	}
	switch {
	case len(skipped) == 0:
		return target, ""
	case target == "":
		return approved, skipped[0] + " was healthy at no site, and no earlier release did better"
	case len(skipped) > maxNamedSkips:
		skipped = append(skipped[:maxNamedSkips], fmt.Sprintf("%d more", len(skipped)-maxNamedSkips))
	}
	return target, "skips what was healthy at no site: " + strings.Join(skipped, ", ")
}

// BaselineOf returns the release of an app that was approved when r began.
func (l *Ledger) BaselineOf(r *Rollout, app string) string {
	if r.IsLegacy() {
		return l.legacyApproved(app, r.Number)
	}
	return r.Change.Apps[app].Approved
}

const maxNamedSkips = 5

const unapprovedNote = "it was never approved, so only sites with a later release get it"

// unapprovedTarget is undoTarget for a new fleet, where no release has passed all waves: the newest release with other
// content that was healthy at some site and is not stopped. If all of them are stopped, the target is the oldest.
func (l *Ledger) unapprovedTarget(app string) (target, note string) {
	for _, earlier := range l.Rollouts {
		worked := max(earlier.PeakHealthy, earlier.Status.Totals.Healthy) > 0 && !earlier.failedEverywhere()
		if !earlier.Brought(app) || earlier.Policy.Undo || !worked {
			continue
		}
		target, note = earlier.Spec.Release, unapprovedNote
		if l.StopOf(earlier, app) == "" {
			break
		}
	}
	return target, note
}

// setUndoTargets fills in where an undo takes each of the rollout's apps. The targets may differ from app to app, but
// spec.undo is one release name. So UndoTarget, the newest of the targets, stands for all of them. It is computed from
// all apps of the Change, so that it stays the same when the rollout loses an app.
func (l *Ledger) setUndoTargets(r *Rollout) {
	if c := r.Change; !r.IsLegacy() {
		now := Change{Follows: c.Follows, Apps: map[string]Baseline{}}
		for app := range c.Apps {
			now.Apps[app] = l.baseline(r, app)
		}
		withdrawn := !maps.Equal(now.Apps, c.Apps)
		if !r.keepsStoredTargets() || withdrawn {
			r.Previous, r.UndoTarget = now.Targets()
		}
		r.UndoNote = c.UndoNote
	}
	r.BackOnly, r.undoTargets = r.Policy.Undo && r.Previous == "" && r.Spec.Undo == r.UndoTarget, nil
	if !r.Policy.Undo || r.IsLegacy() {
		return
	}
	targets := map[string]string{}
	for _, app := range r.Apps {
		switch b := l.baseline(r, app); {
		case r.undoneBeforeConversion(), r.Spec.Undo != r.UndoTarget && r.Spec.Undo != r.Previous:
			targets[app] = l.namedTarget(r.Spec.Undo, app)
		case r.Spec.Undo == r.UndoTarget && (b.Approved != "" || r.BackOnly):
			targets[app] = b.UndoTo
		default:
			targets[app] = b.Approved
		}
	}
	r.undoTargets = targets
}

// Targets returns the Previous and UndoTarget of api.RolloutStatus.
func (c *Change) Targets() (previous, undo string) {
	if len(c.Apps) == 0 {
		return c.Follows, c.Follows
	}
	for _, b := range c.Apps {
		previous, undo = newer(previous, b.Approved), newer(undo, b.UndoTo)
	}
	return previous, undo
}

// namedTarget returns where an app goes when a user names the target of an undo. That release may also contain content
// that other rollouts brought and never got approved. The user vouches only for its main rollout, so such an app goes
// to the release that was approved in its place.
func (l *Ledger) namedTarget(release, app string) string {
	if r := l.RolloutFor(release, app); r == nil || r.Name == release || (r.Covers(app) && r.Policy.Undo) {
		return release
	}
	return l.approvedAt(release, app)
}

// DoubtUndo says what is wrong with the content to which an undo of r would take its apps, or returns "". failed means
// that the content has failed or is stopped. Otherwise it is only not approved.
func (l *Ledger) DoubtUndo(r *Rollout, to string) (doubt string, failed bool) {
	undone := *r
	undone.Spec.Undo, undone.Policy.Undo = to, true
	l.setUndoTargets(&undone)
	for _, app := range r.Apps {
		target := undone.TargetOf(app)
		if target == "" {
			continue
		}
		from, content := l.RolloutFor(target, app), app+" of "+target
		switch {
		case from != nil && from.failureOf(app) != "":
			return content + " " + from.failureOf(app), true
		case to == r.UndoTarget: // the best that there is
		case l.stoppedAt(target, app) && from != nil:
			return fmt.Sprintf("%s was %s", content, cmp.Or(l.StopOf(from, app), "stopped")), true
		case l.stoppedAt(target, app):
			return content + " was stopped", true
		case from != nil && !l.IsApproved(target, app):
			doubt = content + " did not finish its rollout"
		}
	}
	return doubt, false
}

// failureOf is api.RolloutStatus.Failure, unless the rollout is known to have failed through other apps.
func (r *Rollout) failureOf(app string) string {
	if len(r.FailedApps) > 0 && !slices.Contains(r.FailedApps, app) {
		return ""
	}
	status := r.APIStatus()
	return status.Failure()
}

func (r *Rollout) failedEverywhere() bool {
	status := r.APIStatus()
	return status.FailedEverywhere()
}

// Record takes the status of the rollout's latest step.
func (r *Rollout) Record(step Step) {
	r.Status, r.FailedApps, r.retryNote = step.Status, step.FailedApps, step.RetryNote
	// A held edit may not have reached its site, whose health then says nothing about the edit.
	heldEdit := r.Policy.Hold && r.EditedSite() != ""
	// After an undo, the counts describe the undo's target and not this release.
	if !r.Policy.Undo && !heldEdit {
		r.PeakHealthy = max(r.PeakHealthy, r.Status.Totals.Healthy)
	}
}

// ownTargets describes the apps that the default undo takes to content that did not come with UndoTarget.
func (r *Rollout) ownTargets() (own []string) {
	for _, app := range r.Apps {
		b := r.Change.Apps[app]
		if to := cmp.Or(b.CameWith, b.UndoTo); to != "" && older(to, r.UndoTarget) {
			own = append(own, app+" returns to its version of "+to)
		}
	}
	return own
}
