package history

import (
	"cmp"
	"slices"

	"github.com/atollhq/atoll/fleet/rollout"
)

// Approved returns, for each app, the newest release that went to all sites. Its Release is "" if there is none yet.
func (h *History) Approved() Assignment {
	approved := Assignment{Release: h.approvedName(), Overrides: map[string]string{}}
	for app := range h.spans {
		h.set(approved, app, h.ApprovedOf(app))
	}
	return approved
}

// approvedName returns the release name for a site that gets the approved apps.
func (h *History) approvedName() string {
	for _, r := range h.Active {
		if r.IsMain() && len(r.Apps) > 0 && h.ApprovedOf(r.Apps[0]) == "" {
			return "" // a site would seem to run a release, and lack the apps of the fleet's very first rollout
		}
	}
	for _, r := range h.Rollouts {
		switch {
		case !r.IsMain() || r.BackOnly || r.Queued():
		case r.Policy.Undo:
			return newer(r.Spec.Undo, h.floor)
		case r.Approves():
			return newer(r.Spec.Release, h.floor)
		}
	}
	name := h.Legacy
	for _, r := range h.Active {
		if r.IsMain() && len(r.Apps) > 0 {
			name = newer(name, r.Previous)
		}
	}
	if name == "" {
		return ""
	}
	return newer(name, h.floor)
}

// ApprovedOf returns the newest release in which an app is approved, or "".
func (h *History) ApprovedOf(app string) string {
	switch r := h.Owner(app); {
	case r == nil:
		return cmp.Or(h.Newest(), h.Legacy)
	case r.Approves(), r.Policy.Undo && !r.BackOnly:
		return r.TargetOf(app)
	default:
		return h.baseline(r, app).Approved
	}
}

// baseline returns what r has recorded of an app, less an approval that a user has withdrawn since, by holding the
// finished rollout before r. The approval stands if no earlier release is stored.
func (h *History) baseline(r *Rollout, app string) Baseline {
	b := r.Change.Apps[app]
	from := h.RolloutFor(b.Approved, app)
	if b.Stop != "" || from == nil || from.Change == nil || from.Replaced[app] != r.Name {
		return b
	}
	if !from.Policy.Hold || from.AwaitsParent || from.SteeredBy == "" {
		return b
	}
	earlier := h.baseline(from, app)
	if h.Find(earlier.Approved) == nil || h.Find(earlier.UndoTo) == nil {
		return b
	}
	earlier.Stop = Held
	return earlier
}

// approvedAt returns release if its version of an app is approved, and else the release that was approved in its place.
func (h *History) approvedAt(release, app string) string {
	if b, unapproved := h.replaced(release, app); unapproved {
		return b.Approved
	}
	r := h.RolloutFor(release, app)
	switch {
	case r == nil:
		return release
	case r.Change == nil:
		return h.legacyApproved(app, r.Number+1)
	}
	approved := h.ApprovedOf(app)
	if next := h.successor(release, app); next != nil {
		approved = h.baseline(next, app).Approved
	}
	if older(approved, r.since()) {
		return approved
	}
	return release
}

// replaced returns what the next rollout has recorded of a release's version of an app. That record outlives the rollout
// that brought the version.
func (h *History) replaced(release, app string) (b Baseline, unapproved bool) {
	next := h.successor(release, app)
	if next == nil || next.Change.Adopted != nil {
		return b, false
	}
	b = h.baseline(next, app)
	return b, older(b.Approved, release)
}

// IsApproved reports whether a release's version of an app is known to have passed its waves, and is not stopped.
func (h *History) IsApproved(release, app string) bool {
	if older(release, h.floor) && !h.spans[app].has(release) && !h.isBaseline(release, app) &&
		!slices.ContainsFunc(h.Rollouts, func(r *Rollout) bool { return r.Spec.Release == release && r.Brought(app) }) {
		return false // the rollout that would know has expired
	}
	return release != "" && h.approvedAt(release, app) == release
}

// Unapproved reports whether a release has a newer version of an app than the approved one.
func (h *History) Unapproved(release, app string) bool {
	approved := h.ApprovedOf(app)
	return older(approved, release) && !h.SameContent(app, approved, release)
}

func (h *History) isBaseline(release, app string) bool {
	r := h.Owner(app)
	return r != nil && h.baseline(r, app).Approved == release
}

// Approves reports whether the rollout has passed all waves and is not stopped.
func (r *Rollout) Approves() bool { return r.Status.State == rollout.Done && !r.Policy.Stopped() }

// StopOf returns how the content that r brought for an app is stopped. A halt stops only the apps that failed.
func (h *History) StopOf(r *Rollout, app string) Stop {
	if next := h.successor(r.Spec.Release, app); next != nil && r.Change != nil && !r.Queued() {
		if b := h.baseline(next, app); older(b.Approved, r.since()) {
			return b.Stop
		}
		return "" // r was approved, so any stop is that of an expired rollout in between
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
func (h *History) stoppedAt(release, app string) bool {
	r := h.RolloutFor(release, app)
	if b, unapproved := h.replaced(release, app); unapproved && b.Stop != "" {
		return true
	}
	return r != nil && h.StopOf(r, app) != ""
}

// TakeOver returns c with the baselines of a rollout that starts now.
func (h *History) TakeOver(c Change, apps []string) *Change {
	c.Apps, c.UndoNote = map[string]Baseline{}, ""
	for _, app := range apps {
		b := Baseline{Approved: h.ApprovedOf(app)}
		if owner := h.Owner(app); owner != nil {
			b.Stop = h.StopOf(owner, app)
		}
		target, note := h.undoTarget(app, b.Approved)
		if note != "" {
			c.UndoNote = note
		}
		b.UndoTo = target
		if from := h.RolloutFor(target, app); target != "" && from != nil && from.Change != nil && older(from.since(), target) {
			b.CameWith = from.since()
		}
		c.Apps[app] = b
	}
	return &c
}
