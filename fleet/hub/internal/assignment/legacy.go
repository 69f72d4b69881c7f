package assignment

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

// Conversion is what an adopted rollout has taken from its copies.
type Conversion struct {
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
func (l *Ledger) readLegacy() (lastLegacy string) {
	named, converted := map[int64]map[string]bool{}, false
	for _, r := range l.Rollouts {
		if lastLegacy == "" && r.IsMain() && (r.Change == nil || r.Change.Converted != nil) {
			lastLegacy, converted = r.Spec.Release, r.Change != nil
		}
	}
	for _, r := range l.Rollouts {
		if older(lastLegacy, r.Spec.Release) {
			continue
		}
		if !converted || (r.Change != nil && r.Change.Converted != nil && r.Change.Converted.At != lastLegacy) { // a crash cut the adoption short, or an older hub has led since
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
	return lastLegacy
}

func (r *Rollout) legacyCovers(app string) bool {
	if r.IsMain() {
		return !r.named[app]
	}
	return slices.Contains(r.Spec.Apps, app)
}

func (l *Ledger) legacyRolloutFor(release, app string) *Rollout {
	if older(l.lastLegacy, release) {
		return nil
	}
	for _, r := range l.Rollouts {
		if r.Change == nil && r.Spec.Release == release && r.legacyCovers(app) {
			return r
		}
	}
	return nil
}

// legacyApproved returns the newest approved release of an app among the older records before a release number.
func (l *Ledger) legacyApproved(app string, before int64) string {
	for _, r := range l.Rollouts {
		switch {
		case r.Number >= before || older(l.lastLegacy, r.Spec.Release) || !r.legacyCovers(app) || r.BackOnly:
		case r.Policy.Undo && slices.Contains(r.teamApps, app), r.Approves():
			return r.Spec.Release
		case r.Policy.Undo && older(r.Spec.Undo, r.Spec.Release):
			return l.namedTarget(r.Spec.Undo, app)
		case r.Policy.Undo:
			return r.Spec.Undo
		}
	}
	return l.PreRollout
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
	if r.Change == nil || r.Change.Converted == nil {
		return nil
	}
	return r.Change.Converted.Names
}

// Unconverted returns the rollouts of an older hub that users could still steer, unless they have their Change already:
// those of the newest release, and each team's last finished ones. The main rollout comes last.
func (l *Ledger) Unconverted() (rollouts []*Rollout) {
	main := l.Find(l.Newest())
	if main == nil || main.Change != nil {
		return nil
	}
	later := map[string]bool{} // apps that a newer rollout names
	taken := func(app string) bool { return later[app] || !slices.Contains(main.teamApps, app) }
	for _, r := range l.Rollouts {
		if r != main && (r.Number == main.Number || (r.Team != "" && r.Approves() && !slices.ContainsFunc(r.Spec.Apps, taken))) {
			rollouts = append(rollouts, r)
		}
		for _, app := range r.Spec.Apps {
			later[app] = true
		}
	}
	return append(rollouts, main)
}

// Convert returns the Change with which an unconverted rollout goes on as an owner, without any new assignment. m is its
// stored membership. apps are those of its release and of its undo's target. hasRegions means that m does not show all
// that the rollout changes.
func (l *Ledger) Convert(r *Rollout, m Membership, apps []string, hasRegions bool) *Change {
	taken := r.Spec.Apps
	if r.IsMain() {
		taken = m.Changed
		if r.Policy.Undo || (hasRegions && !r.Approves()) { // an undo took back all apps of a catch-all
			taken = slices.Concat(taken, apps)
		}
		taken = slices.DeleteFunc(slices.Clone(taken), func(app string) bool {
			return r.named[app] || slices.Contains(r.teamApps, app)
		})
	}
	c := &Change{Apps: map[string]Baseline{}, UndoNote: r.UndoNote, Converted: &Conversion{At: l.Newest(), Names: m.From, Undo: r.Spec.Undo}}
	c.Follows = l.legacyApproved("", r.Number)
	for _, app := range taken {
		b := Baseline{Approved: l.legacyApproved(app, r.Number), UndoTo: r.UndoTarget}
		if r.reopened != "" {
			b.Approved = r.reopened
		}
		if b.Approved != "" {
			b.UndoTo, _ = l.undoTarget(app, b.Approved)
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
