// Package history derives from the stored rollouts what is approved, how each site is doing, and what a site is to be
// assigned.
//
// The package does no I/O and reads no clock. Package draft decides which rollouts a release gets, and package rollout
// which sites go next; ../../DESIGN.md shows how the three fit together.
package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
)

const (
	// LabelRelease marks the rollouts that the hub created. Its value is the release.
	LabelRelease = "fleet.atoll.dev/release"
	// AnnotationSteeredBy names the user who last changed a rollout's spec. The hub removes it when it halts a rollout.
	AnnotationSteeredBy = "fleet.atoll.dev/steered-by"
	// AnnotationInheritsStop is on a rollout that was created held or undone. Its value is the rollout that it took
	// the stop from.
	AnnotationInheritsStop = "fleet.atoll.dev/inherits-stop"
	// AnnotationTeamApps lists, with commas, the teams' apps that a catch-all covers. They do not change in its release.
	AnnotationTeamApps = "fleet.atoll.dev/team-apps"
	// AnnotationPrevious is on a reopened rollout. It has the Previous of the rollout that brought the content.
	AnnotationPrevious = "fleet.atoll.dev/previous"
	// legacyStopSuffix ends the reason of such a rollout if a hub without that annotation created it. It is a stored
	// format: do not reword it.
	legacyStopSuffix = "; push a fix, or resume it"

	// siteGrace is how long a wave waits for a site that has just disconnected. All sites are back within that time
	// after a hub restart.
	siteGrace = 2 * time.Minute
)

// Rollout is a Rollout object in the form that decisions need. Each release has one catch-all rollout, whose Spec.Apps
// is nil, and one more for each group of apps that must move separately.
type Rollout struct {
	Name      string
	Number    int64 // of the release
	Spec      api.RolloutSpec
	Policy    rollout.Policy
	Status    rollout.Status
	Previous  string // the release that was approved when the rollout began
	SteeredBy string // empty if no user has changed the spec since the hub last did
	Team      string // may steer the rollout; empty if only the platform may
	// TeamApps are those of AnnotationTeamApps. Stopping the catch-all neither stops them nor takes them back.
	TeamApps []string
	// InheritsStop means that the rollout is stopped only because an earlier one with the same content was.
	InheritsStop bool
	// UndoTarget, UndoNote and PeakHealthy are those of api.RolloutStatus.
	UndoTarget, UndoNote string
	PeakHealthy          int

	// Named are the apps that have a rollout of their own in this release. The catch-all covers every other app.
	Named map[string]bool
	// UndoOverrides are the apps that an undo takes to a release other than Spec.Undo.
	UndoOverrides map[string]string
	// BackOnly means that the undo's target was never approved. Only sites that are past the target get it.
	BackOnly bool

	// SetMembers fills in the remaining fields.
	Members       []string            // in the order in which they are assigned
	Wave          map[string]int      // by member
	Changed       map[string]bool     // apps for which some member gets a new bundle or new values
	KnownFailures map[string][]string // see Membership.Failed
	Predecessors  []string            // see Membership.From
}

// ReleaseName returns the name of the release with a number.
func ReleaseName(number int64) string { return fmt.Sprintf("r-%06d", number) }

// ReleaseNumber is the inverse of ReleaseName.
func ReleaseNumber(release string) (n int64, ok bool) {
	_, err := fmt.Sscanf(release, "r-%d", &n)
	return n, err == nil && ReleaseName(n) == release
}

// releaseOf returns the release in a rollout's name, which is RELEASE or RELEASE-APP.
func releaseOf(name string) string {
	number, _, _ := strings.Cut(strings.TrimPrefix(name, "r-"), "-")
	return "r-" + number
}

// FromObject converts a Rollout object. It returns nil for one that the hub did not create. An undo to a release for
// which exists is false is ignored, and the status message says so.
func FromObject(o *api.Rollout, exists func(release string) bool) *Rollout {
	number, ok := ReleaseNumber(o.Spec.Release)
	if !ok || o.Labels[LabelRelease] == "" {
		return nil
	}
	r := &Rollout{
		Name: o.Name, Number: number, Spec: o.Spec, Status: statusFrom(o.Status), Previous: o.Status.Previous,
		SteeredBy:  o.Annotations[AnnotationSteeredBy],
		UndoTarget: o.Status.UndoTarget, UndoNote: o.Status.UndoNote, PeakHealthy: o.Status.PeakHealthy,
	}
	r.Team, r.Previous = o.Labels[api.LabelTeam], cmp.Or(r.Previous, o.Annotations[AnnotationPrevious])
	r.TeamApps = TeamAppsOf(o)
	// Any later change of the spec is a decision about this rollout itself, and raises the generation.
	r.InheritsStop = o.Generation <= 1 && (o.Annotations[AnnotationInheritsStop] != "" || strings.HasSuffix(o.Spec.Reason, legacyStopSuffix))
	r.Policy = PolicyOf(o.Spec, r.Status.State)
	r.Policy.Undo = r.Policy.Undo && exists(o.Spec.Undo)
	return r
}

// TeamAppsOf reads AnnotationTeamApps.
func TeamAppsOf(o *api.Rollout) []string {
	return strings.FieldsFunc(o.Annotations[AnnotationTeamApps], func(c rune) bool { return c == ',' })
}

// PolicyOf converts a rollout's spec to the planner's policy.
func PolicyOf(spec api.RolloutSpec, state rollout.State) rollout.Policy {
	p := rollout.Policy{
		Halt:     rollout.Halt{FailedPercent: spec.Halt.FailedPercent, Failures: spec.Halt.Failures, MinSites: spec.Halt.MinSites},
		Deadline: repo.UsualDeadline, Grace: siteGrace, Hold: spec.Hold, Promote: spec.Promote, Undo: spec.Undo != "",
		Superseded: state == rollout.Superseded,
	}
	if spec.ProgressDeadline != nil && spec.ProgressDeadline.Duration > 0 {
		p.Deadline = spec.ProgressDeadline.Duration
	}
	for _, w := range spec.Waves {
		one := rollout.Wave{Name: w.Name, AtOnce: w.AtOnce, Approval: w.Approval}
		if one.AtOnce == 0 {
			one.AtOnce = spec.AtOnce
		}
		if w.Bake != nil {
			one.Bake = w.Bake.Duration
		}
		p.Waves = append(p.Waves, one)
	}
	p.Immediate = len(p.Waves) == 0 && spec.AtOnce == 0 && p.Halt == rollout.Halt{}
	if len(p.Waves) == 0 {
		p.Waves = []rollout.Wave{{AtOnce: spec.AtOnce}}
	}
	return p
}

// IsCatchAll reports whether the rollout covers every app that has no rollout of its own.
func (r *Rollout) IsCatchAll() bool { return r.Spec.Apps == nil }

// Covers reports whether an app belongs to the rollout.
func (r *Rollout) Covers(app string) bool {
	if r.IsCatchAll() {
		return !r.Named[app]
	}
	return slices.Contains(r.Spec.Apps, app)
}

// Target is the release that the rollout assigns: its own, or the one that an undo returns to.
func (r *Rollout) Target() string {
	if r.Policy.Undo {
		return r.Spec.Undo
	}
	return r.Spec.Release
}

// TargetOf is Target for one app. An undo returns to what was approved at the time of the older release, not to
// content that was stopped in it.
func (r *Rollout) TargetOf(app string) string {
	if at, ok := r.UndoOverrides[app]; ok {
		return at
	}
	return r.Target()
}

// targetIn is TargetOf for a site with some assignment. If no version of an app was ever approved, because the very
// first release was stopped, an undo neither takes the app from sites that have it nor gives it to others.
func (r *Rollout) targetIn(a Assignment, app string) string {
	switch target, current := r.TargetOf(app), a.ReleaseOf(app); {
	case r.BackOnly && target != "" && !older(target, current):
		return current
	case target != "" || r.Spec.Undo == "":
		return target
	case older(r.Spec.Undo, current):
		return r.Spec.Undo
	default:
		return current
	}
}

// releaseIn is Target for a site with some assignment.
func (r *Rollout) releaseIn(a Assignment) string {
	if r.BackOnly && !older(r.Spec.Undo, a.Release) {
		return a.Release
	}
	return r.Target()
}

// AssignedIn reports whether an assignment has every app of the rollout at its target.
func (r *Rollout) AssignedIn(a Assignment) bool {
	if !r.IsCatchAll() {
		return !slices.ContainsFunc(r.Spec.Apps, func(app string) bool { return a.ReleaseOf(app) != r.targetIn(a, app) })
	}
	if a.Release != r.releaseIn(a) {
		return false
	}
	for _, apps := range []map[string]string{a.Overrides, r.UndoOverrides} {
		for app := range apps {
			if r.Covers(app) && a.ReleaseOf(app) != r.targetIn(a, app) {
				return false
			}
		}
	}
	return true
}

// ApplyTo returns a with the rollout's apps at their target and all other apps unchanged.
func (r *Rollout) ApplyTo(a Assignment) Assignment {
	out := Assignment{Release: a.Release, Overrides: map[string]string{}, Given: a.Given}
	if r.IsCatchAll() {
		out.Release = r.releaseIn(a)
		for app := range r.Named {
			if current := a.ReleaseOf(app); current != out.Release {
				out.Overrides[app] = current
			}
		}
		for app := range r.UndoOverrides {
			if r.Covers(app) {
				out.Overrides[app] = r.targetIn(a, app)
			}
		}
		for app := range a.Overrides {
			if at := r.targetIn(a, app); r.BackOnly && r.Covers(app) && at != out.Release {
				out.Overrides[app] = at
			}
		}
		return out
	}
	maps.Copy(out.Overrides, a.Overrides)
	for _, app := range r.Spec.Apps {
		if out.Overrides[app] = r.targetIn(a, app); out.Overrides[app] == out.Release {
			delete(out.Overrides, app)
		}
	}
	return out
}

// AsKnownTo returns the rollout under the release name that a site has for it. A site that went offline after getting
// a predecessor still has that release's name. It counts as assigned, because the content may be why it is offline.
func (r *Rollout) AsKnownTo(s *sites.Seat) *Rollout {
	if s.Phase == api.PhaseConnected || r.Policy.Undo || r.AssignedIn(AssignmentOf(s)) {
		return r
	}
	for _, name := range r.Predecessors {
		earlier := *r
		if earlier.Spec.Release = releaseOf(name); earlier.AssignedIn(AssignmentOf(s)) {
			return &earlier
		}
	}
	return r
}

// givenAt returns when the rollout or a predecessor changed something at a site, or the zero time.
func (r *Rollout) givenAt(s *sites.Seat) time.Time {
	for _, name := range append([]string{r.Name}, r.Predecessors...) {
		if at, ok := s.Given[name]; ok {
			return time.Unix(at, 0)
		}
	}
	return time.Time{}
}

// StillCurrent reports whether a step that was decided for r may be carried out: no newer release has rollouts, and
// stored, a fresh read of r, is steered in the same way. stored is nil if the rollout was deleted.
func (r *Rollout) StillCurrent(stored *Rollout, rolledOut string) bool {
	newest, _ := ReleaseNumber(rolledOut)
	return stored != nil && newest <= r.Number && stored.Spec.Undo == r.Spec.Undo &&
		stored.Spec.Override == r.Spec.Override && r.Policy.Same(stored.Policy)
}
