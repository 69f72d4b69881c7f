package assignment

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
)

// Hubs before 0.5 made rollouts for all apps in every release: a copy of each unfinished rollout, and a catch-all for
// the other apps. Such a record has no Change, and is called a legacy rollout.
//
// After an upgrade, the leader converts the legacy rollouts that users could still steer: each gets a Change, and goes
// on as the current rollout of its apps. The others only say what was approved or stopped in their time.
//
// Only this file knows what these records look like. Other code asks the methods here.

const (
	// annotationTeamApps is on a catch-all, and lists the teams' apps with commas. A stop of the catch-all did not
	// apply to them.
	annotationTeamApps = "fleet.atoll.dev/team-apps"
	// To undo a rollout that had finished, a hub before 0.5 made a new copy of it. annotationPrevious is on such a
	// copy, and holds the release that was approved before the original.
	annotationPrevious = "fleet.atoll.dev/previous"
	// Before AnnotationRepeats existed, a rollout that was created stopped showed that only in its reason, which ends
	// in legacyStopSuffix.
	legacyStopSuffix = "; push a fix, or resume it"
)

// Conversion is what a converted rollout has to remember of its legacy form.
type Conversion struct {
	// At was the newest release at the conversion.
	At string `json:"at"`
	// Names are the earlier copies of the rollout, newest first. Sites' rows still record assignments under those
	// names.
	Names []string `json:"names,omitempty"`
	// Undo is the rollout's spec.undo at the conversion.
	Undo string `json:"undo,omitempty"`
}

// legacy is the part of a Rollout that only legacy records have.
type legacy struct {
	named    map[string]bool // apps with a rollout of their own in the release
	teamApps []string
	reopened string
}

// legacyMembership is the part of a Membership that only hubs before 0.5 wrote.
type legacyMembership struct {
	// Begin is the progress of the rollout that this one is a copy of.
	Begin *api.RolloutStatus `json:"begin,omitempty"`
	// From names the earlier rollouts that brought the same content, newest first, even if the waves start over.
	From []string `json:"from,omitempty"`
}

// IsLegacy reports whether a hub before 0.5 made the rollout and it has not been converted. Its Change is then nil.
func (r *Rollout) IsLegacy() bool { return r.Change == nil }

// IsConverted reports whether a hub before 0.5 made the rollout and Convert has given it a Change.
func (r *Rollout) IsConverted() bool { return r.change().Converted != nil }

// IsConvertedCatchAll reports whether the rollout was a catch-all, which may have apps that its release did not change.
func (r *Rollout) IsConvertedCatchAll() bool { return r.IsConverted() && r.IsMain() }

// IsCopiedStop reports whether the rollout is one of the copies of a stopped rollout that a hub before 0.5 made for
// each later release. Only the original says what was stopped.
func (r *Rollout) IsCopiedStop() bool { return r.IsLegacy() && r.Repeats }

// AwaitsConversion reports whether r is a legacy rollout of the newest release, which the leader is about to convert.
func (l *Ledger) AwaitsConversion(r *Rollout) bool {
	return r.IsLegacy() && r.Spec.Release == l.Newest()
}

// change returns the rollout's Change for reading. That of a legacy rollout is empty.
func (r *Rollout) change() *Change {
	if r.IsLegacy() {
		return &Change{}
	}
	return r.Change
}

// recordsStops reports whether the rollout's baselines say how the content before it was stopped. A conversion fills
// in baselines afterwards, and records no stops.
func (r *Rollout) recordsStops() bool { return !r.IsConverted() }

// keepsStoredTargets reports whether Previous and UndoTarget stay as a hub before 0.5 wrote them to the status.
func (r *Rollout) keepsStoredTargets() bool {
	return r.IsLegacy() || (r.IsConverted() && r.UndoTarget != "")
}

// undoneBeforeConversion reports whether the rollout's undo was ordered at a hub before 0.5. That hub took all apps to
// the one named release, and an upgrade of the hub must not move them again.
func (r *Rollout) undoneBeforeConversion() bool {
	return r.IsConverted() && r.Change.Converted.Undo == r.Spec.Undo
}

// appsTeam returns the team that owns the rollout's apps. A converted rollout names the team only in its label.
func (r *Rollout) appsTeam() string { return cmp.Or(r.Change.Team, r.Team) }

// startedStopped recognises a rollout that was created stopped before AnnotationRepeats existed.
func startedStopped(o *api.Rollout) bool { return strings.HasSuffix(o.Spec.Reason, legacyStopSuffix) }

// continueLegacy gives a copy that has no status yet the progress of its original.
func (r *Rollout) continueLegacy(m Membership) {
	if m.Begin != nil && r.Status.State == "" {
		r.Status = statusFrom(*m.Begin)
	}
}

func legacyOf(o *api.Rollout) legacy {
	teamApps := strings.FieldsFunc(o.Annotations[annotationTeamApps], func(c rune) bool { return c == ',' })
	return legacy{teamApps: teamApps, reopened: o.Annotations[annotationPrevious]}
}

// readLegacy completes the legacy and converted rollouts, and returns the newest release that has any.
func (l *Ledger) readLegacy() (lastLegacy string) {
	named, converted := map[int64]map[string]bool{}, false
	for _, r := range l.Rollouts {
		if lastLegacy == "" && r.IsMain() && (r.IsLegacy() || r.IsConverted()) {
			lastLegacy, converted = r.Spec.Release, r.IsConverted()
		}
	}
	for _, r := range l.Rollouts {
		if older(lastLegacy, r.Spec.Release) {
			continue
		}
		// The main rollout is converted last. If it has no Change, a crash has interrupted the conversion. If a rollout
		// was converted at another release, a hub before 0.5 has led since. In both cases the conversion starts again.
		if !converted || (r.IsConverted() && r.Change.Converted.At != lastLegacy) {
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

func (r *Rollout) legacyBrought(app string) bool {
	return r.legacyCovers(app) && !slices.Contains(r.teamApps, app)
}

func (l *Ledger) legacyRolloutFor(release, app string) *Rollout {
	if older(l.lastLegacy, release) {
		return nil
	}
	for _, r := range l.Rollouts {
		if r.IsLegacy() && r.Spec.Release == release && r.legacyCovers(app) {
			return r
		}
	}
	return nil
}

// legacyApproved returns the newest release in which an app is approved, going by the records of hubs before 0.5 for
// the releases below a number.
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

// legacyBaseline returns where an app stood before a legacy rollout. If the rollout that was converted for the app has
// expired, the records no longer join up, and the result is the rollout's own release.
func (l *Ledger) legacyBaseline(r *Rollout, app string) Baseline {
	approved := r.Spec.Release
	if next := l.successor(r.Spec.Release, app); next != nil && next.IsConverted() {
		approved = l.legacyApproved(app, r.Number)
	}
	if approved == "" {
		return Baseline{}
	}
	target, _ := l.undoTarget(app, approved)
	return Baseline{Approved: approved, UndoTo: target}
}

// since returns the first release with the rollout's content. That is the rollout's own, unless it was converted from a
// copy.
func (r *Rollout) since() string {
	names := r.earlierNames()
	if len(names) == 0 {
		return r.Spec.Release
	}
	release, _ := api.SplitRolloutName(names[len(names)-1])
	return release
}

func (r *Rollout) earlierNames() []string {
	if !r.IsConverted() {
		return nil
	}
	return r.Change.Converted.Names
}

// Unconverted returns the legacy rollouts that have to be converted, because users could still steer them: those of the
// newest release, and each team's last finished ones. The main rollout comes last.
func (l *Ledger) Unconverted() (rollouts []*Rollout) {
	main := l.Find(l.Newest())
	if main == nil || !main.IsLegacy() {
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

// Convert returns the Change with which a legacy rollout goes on as the current one of its apps, so that no site needs
// a new assignment. m is its stored membership. apps are those of its release and of its undo's target. hasRegions
// means that m covers only the hub's own sites, and so may lack apps that change in a region.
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
	if r.IsLegacy() {
		return r.Spec.Apps
	}
	return slices.Sorted(maps.Keys(r.Change.Apps))
}
