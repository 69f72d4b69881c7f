package assignment

import (
	"cmp"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

// Approved returns, for each app, the newest release that went to all sites. Its Release is "" if there is none yet.
func (l *Ledger) Approved() Assignment {
	approved := Assignment{Release: l.approvedName(), Overrides: map[string]string{}}
	for app := range l.spans {
		l.set(approved, app, l.ApprovedOf(app))
	}
	return approved
}

// approvedName returns the release name for a site that gets the approved apps.
func (l *Ledger) approvedName() string {
	for _, r := range l.Active {
		if r.IsMain() && len(r.Apps) > 0 && l.ApprovedOf(r.Apps[0]) == "" {
			// The fleet's very first rollout has not been approved. A site that got a release's name now would seem to
			// run that release, and lack its apps.
			return ""
		}
	}
	for _, r := range l.Rollouts {
		switch {
		case !r.IsMain() || r.BackOnly || r.Queued():
		case r.Policy.Undo:
			return newer(r.Spec.Undo, l.floor)
		case r.Approves():
			return newer(r.Spec.Release, l.floor)
		}
	}
	name := l.PreRollout
	for _, r := range l.Active {
		if r.IsMain() && len(r.Apps) > 0 {
			name = newer(name, r.Previous)
		}
	}
	if name == "" {
		return ""
	}
	return newer(name, l.floor)
}

// ApprovedOf returns the newest release in which an app is approved, or "".
func (l *Ledger) ApprovedOf(app string) string {
	switch r := l.CurrentRollout(app); {
	case r == nil:
		return cmp.Or(l.Newest(), l.PreRollout)
	case r.Approves(), r.Policy.Undo && !r.BackOnly:
		return r.TargetOf(app)
	default:
		return l.baseline(r, app).Approved
	}
}

// baseline returns where an app stood when r took it over.
//
// A user can still hold the finished rollout whose approval r has recorded, and so withdraw that approval. The baseline
// is then that of the held rollout. The approval stands if an undo has returned to the content since, or if the
// releases before it are no longer stored.
func (l *Ledger) baseline(r *Rollout, app string) Baseline {
	b := r.Change.Apps[app]
	from := l.RolloutFor(b.Approved, app)
	if from == nil || from.Number >= r.Number || !from.heldByUser() || l.undoneBetween(from, r, app) {
		return b
	}
	var earlier Baseline
	if from.IsLegacy() {
		earlier = l.legacyBaseline(from, app)
	} else {
		earlier = l.baseline(from, app)
	}
	if !l.isStored(earlier.Approved) || !l.isStored(earlier.UndoTo) {
		return b
	}
	earlier.Stop = b.Stop
	if from.Replaced[app] == r.Name {
		earlier.Stop = Held
	}
	return earlier
}

func (r *Rollout) heldByUser() bool { return r.Policy.Hold && !r.AwaitsParent && r.SteeredBy != "" }

// undoneBetween reports whether an app was undone after the rollout from, and before the rollout to took the app over.
func (l *Ledger) undoneBetween(from, to *Rollout, app string) bool {
	return slices.ContainsFunc(l.Rollouts, func(r *Rollout) bool {
		switch {
		case r.Number <= from.Number || r.Number > to.Number:
			return false
		case r.IsLegacy():
			return r.Policy.Undo && r.legacyBrought(app)
		}
		return r.Change.Apps[app].Stop == Undone
	})
}

// isStored reports whether the ledger still knows a release. "" stands for no release, which needs no record.
func (l *Ledger) isStored(release string) bool {
	return release == "" || release == l.PreRollout || l.Find(release) != nil
}

// ApprovalsLeft lists the apps for which a newer rollout still relies on r's approval.
func (l *Ledger) ApprovalsLeft(r *Rollout) (apps []string) {
	for _, app := range slices.Sorted(maps.Keys(l.spans)) {
		current := l.CurrentRollout(app)
		if current != r && l.RolloutFor(l.baseline(current, app).Approved, app) == r {
			apps = append(apps, app)
		}
	}
	return apps
}

// approvedAt returns release if its version of an app is approved, and else the release that was approved in its place.
func (l *Ledger) approvedAt(release, app string) string {
	if b, unapproved := l.successorRecord(release, app); unapproved {
		return b.Approved
	}
	r := l.RolloutFor(release, app)
	switch {
	case r == nil:
		return release
	case r.IsLegacy():
		return l.legacyApproved(app, r.Number+1)
	}
	approved := l.ApprovedOf(app)
	if next := l.successor(release, app); next != nil {
		approved = l.baseline(next, app).Approved
	}
	if older(approved, r.since()) {
		return approved
	}
	return release
}

// successorRecord returns the baseline of the rollout that replaced a release's version of an app, and whether that
// version was unapproved then. The record is still there when the rollout that brought the version has expired.
func (l *Ledger) successorRecord(release, app string) (b Baseline, unapproved bool) {
	next := l.successor(release, app)
	if next == nil || !next.recordsStops() {
		return b, false
	}
	b = l.baseline(next, app)
	return b, older(b.Approved, release)
}

// IsApproved reports whether a release's version of an app is known to have passed its waves, and is not stopped.
func (l *Ledger) IsApproved(release, app string) bool {
	if older(release, l.floor) && !l.spans[app].has(release) && !l.isBaseline(release, app) &&
		!slices.ContainsFunc(l.Rollouts, func(r *Rollout) bool { return r.Spec.Release == release && r.Brought(app) }) {
		return false // the rollout that would know has expired
	}
	return release != "" && l.approvedAt(release, app) == release
}

// Unapproved reports whether a release has a newer version of an app than the approved one.
func (l *Ledger) Unapproved(release, app string) bool {
	approved := l.ApprovedOf(app)
	return older(approved, release) && !l.SameContent(app, approved, release)
}

func (l *Ledger) isBaseline(release, app string) bool {
	r := l.CurrentRollout(app)
	return r != nil && l.baseline(r, app).Approved == release
}

// Approves reports whether the rollout has passed all waves and is not stopped.
func (r *Rollout) Approves() bool { return r.Status.State == rollout.Done && !r.Policy.Stopped() }

// StopOf returns how the content that r brought for an app is stopped. A halt stops only the apps that failed.
func (l *Ledger) StopOf(r *Rollout, app string) Stop {
	if next := l.successor(r.Spec.Release, app); next != nil && !r.IsLegacy() && !r.Queued() {
		if b := l.baseline(next, app); older(b.Approved, r.since()) {
			return b.Stop
		}
		// r's content was approved. If the baseline has a stop, that belongs to a rollout in between, which has
		// expired.
		return ""
	}
	switch {
	case r.Policy.Undo:
		return Undone
	case !r.Policy.Hold || r.AwaitsParent:
		return ""
	case r.SteeredBy != "":
		return Held
	case len(r.FailedApps) > 0 && !slices.Contains(r.FailedApps, app):
		return ""
	}
	return Halted
}

// stoppedAt reports whether a release's version of an app is stopped.
func (l *Ledger) stoppedAt(release, app string) bool {
	r := l.RolloutFor(release, app)
	if b, unapproved := l.successorRecord(release, app); unapproved && b.Stop != "" {
		return true
	}
	return r != nil && l.StopOf(r, app) != ""
}

// TakeOver returns c with the baselines of a rollout that starts now.
func (l *Ledger) TakeOver(c Change, apps []string) *Change {
	c.Apps, c.UndoNote = map[string]Baseline{}, ""
	for _, app := range apps {
		b := Baseline{Approved: l.ApprovedOf(app)}
		if current := l.CurrentRollout(app); current != nil {
			b.Stop = l.StopOf(current, app)
		}
		target, note := l.undoTarget(app, b.Approved)
		if note != "" {
			c.UndoNote = note
		}
		b.UndoTo = target
		if from := l.RolloutFor(target, app); target != "" && from != nil && !from.IsLegacy() && older(from.since(), target) {
			b.CameWith = from.since()
		}
		c.Apps[app] = b
	}
	return &c
}
