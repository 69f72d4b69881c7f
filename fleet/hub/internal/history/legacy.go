package history

import (
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
)

// Before 0.5, every release had rollouts for all apps: copies of the unfinished ones, and a catch-all for the other
// apps. This file is the one reader of such records. The rollouts that could be steered are adopted as owners, and
// the others only say what was approved or stopped in their time.

const (
	// annotationTeamApps lists, with commas, the teams' apps in a catch-all, which its stop did not apply to.
	annotationTeamApps = "fleet.atoll.dev/team-apps"
	// annotationPrevious is on a copy that was made to undo a finished rollout, and has that rollout's Previous.
	annotationPrevious = "fleet.atoll.dev/previous"
	// legacyStopSuffix ends the reason of a rollout that started stopped, if it is older than AnnotationRepeats.
	legacyStopSuffix = "; push a fix, or resume it"
)

// Adoption is what an adopted rollout has taken from its copies.
type Adoption struct {
	// At was the newest release at the adoption.
	At string `json:"at"`
	// Names are the earlier rollouts that brought the same content, newest first. Sites' rows still have those names.
	Names []string `json:"names,omitempty"`
	// Undo is the rollout's undo at the time, whose targets must stay as they were.
	Undo string `json:"undo,omitempty"`
}

// legacy is the part of a Rollout that only older records have.
type legacy struct {
	named    map[string]bool // apps with a rollout of their own in the release
	teamApps []string
	reopened string
}

func legacyOf(o *api.Rollout) legacy {
	teamApps := strings.FieldsFunc(o.Annotations[annotationTeamApps], func(c rune) bool { return c == ',' })
	return legacy{teamApps: teamApps, reopened: o.Annotations[annotationPrevious]}
}

// readLegacy completes the older records, and returns the newest release that has any.
func (h *History) readLegacy() (cut string) {
	named, adopted := map[int64]map[string]bool{}, false
	for _, r := range h.Rollouts {
		if cut == "" && r.IsMain() && (r.Change == nil || r.Change.Adopted != nil) {
			cut, adopted = r.Spec.Release, r.Change != nil
		}
	}
	for _, r := range h.Rollouts {
		if older(cut, r.Spec.Release) {
			continue
		}
		if !adopted || (r.Change != nil && r.Change.Adopted != nil && r.Change.Adopted.At != cut) { // a crash cut the adoption short, or an older hub has led since
			r.Change = nil
		}
		if named[r.Number] == nil {
			named[r.Number] = map[string]bool{}
		}
		r.named = named[r.Number]
		for _, app := range r.Spec.Apps {
			r.named[app] = true
		}
	}
	return cut
}

func (r *Rollout) legacyCovers(app string) bool {
	if r.IsMain() {
		return !r.named[app]
	}
	return slices.Contains(r.Spec.Apps, app)
}

func (h *History) legacyRolloutFor(release, app string) *Rollout {
	if older(h.cut, release) {
		return nil
	}
	for _, r := range h.Rollouts {
		if r.Change == nil && r.Spec.Release == release && r.legacyCovers(app) {
			return r
		}
	}
	return nil
}

// legacyApproved returns the newest approved release of an app among the older records before a release number.
func (h *History) legacyApproved(app string, before int64) string {
	for _, r := range h.Rollouts {
		switch {
		case r.Number >= before || older(h.cut, r.Spec.Release) || !r.legacyCovers(app) || r.BackOnly:
		case r.Policy.Undo && slices.Contains(r.teamApps, app), r.Approves():
			return r.Spec.Release
		case r.Policy.Undo && older(r.Spec.Undo, r.Spec.Release):
			return h.namedTarget(r.Spec.Undo, app)
		case r.Policy.Undo:
			return r.Spec.Undo
		}
	}
	return h.Legacy
}

// since returns the first release with the rollout's content.
func (r *Rollout) since() string {
	names := r.earlierNames()
	if len(names) == 0 {
		return r.Spec.Release
	}
	release, _ := api.SplitRolloutName(names[len(names)-1])
	return release
}

func (r *Rollout) earlierNames() []string {
	if r.Change == nil || r.Change.Adopted == nil {
		return nil
	}
	return r.Change.Adopted.Names
}

// Unadopted returns the rollouts of an older hub that users could still steer, unless they have their Change already:
// those of the newest release, and each team's last finished ones. The main rollout comes last.
func (h *History) Unadopted() (rollouts []*Rollout) {
	main := h.Find(h.Newest())
	if main == nil || main.Change != nil {
		return nil
	}
	later := map[string]bool{} // apps that a newer rollout names
	taken := func(app string) bool { return later[app] || !slices.Contains(main.teamApps, app) }
	for _, r := range h.Rollouts {
		if r != main && (r.Number == main.Number || (r.Team != "" && r.Approves() && !slices.ContainsFunc(r.Spec.Apps, taken))) {
			rollouts = append(rollouts, r)
		}
		for _, app := range r.Spec.Apps {
			later[app] = true
		}
	}
	return append(rollouts, main)
}

// Adopt returns the Change with which an unadopted rollout goes on as an owner, without any new assignment. m is its
// stored membership. apps are those of its release and of its undo's target. hasRegions means that m does not show all
// that the rollout changes.
func (h *History) Adopt(r *Rollout, m Membership, apps []string, hasRegions bool) *Change {
	owned := r.Spec.Apps
	if r.IsMain() {
		owned = m.Changed
		if r.Policy.Undo || (hasRegions && !r.Approves()) { // an undo took back all apps of a catch-all
			owned = slices.Concat(owned, apps)
		}
		owned = slices.DeleteFunc(slices.Clone(owned), func(app string) bool {
			return r.named[app] || slices.Contains(r.teamApps, app)
		})
	}
	c := &Change{Apps: map[string]Baseline{}, UndoNote: r.UndoNote, Adopted: &Adoption{At: h.Newest(), Names: m.From, Undo: r.Spec.Undo}}
	c.Follows = h.legacyApproved("", r.Number)
	for _, app := range owned {
		b := Baseline{Approved: h.legacyApproved(app, r.Number), UndoTo: r.UndoTarget}
		if r.reopened != "" {
			b.Approved = r.reopened
		}
		if b.Approved != "" {
			b.UndoTo, _ = h.undoTarget(app, b.Approved)
		}
		c.Apps[app] = b
	}
	return c
}

// ChangedApps lists the apps that the rollout was made for.
func (r *Rollout) ChangedApps() []string {
	if r.Change == nil {
		return r.Spec.Apps
	}
	return slices.Sorted(maps.Keys(r.Change.Apps))
}
