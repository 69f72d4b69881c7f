package assignment

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render/repo"
)

const (
	// LabelRelease marks the rollouts that the hub created. Its value is the release.
	LabelRelease = hubapi.LabelRelease
	// LabelEmptyRelease marks a rollout without apps. A hub of 0.5 gave such a rollout no LabelRelease.
	LabelEmptyRelease = hubapi.LabelEmptyRelease
	// AnnotationSteeredBy names the user who last changed a rollout's spec. The hub removes it when it halts a rollout.
	AnnotationSteeredBy = "fleet.atoll.dev/steered-by"
	// AnnotationRepeats is on a rollout that was created held or undone. Its value is the rollout that had stopped the
	// same content.
	AnnotationRepeats = "fleet.atoll.dev/inherits-stop"
	// AnnotationParentStop is on a region's rollout while the parent stops it. Its value is a regionapi.StopKind.
	AnnotationParentStop = "fleet.atoll.dev/parent-stop"

	// siteGrace is how long a wave waits for a site that has just disconnected. All sites are back within that time
	// after a hub restart.
	siteGrace = 2 * time.Minute
)

// Rollout is a Rollout object in the form that decisions need. Each release has a main rollout with the release's name,
// and one more for each group of changed apps that must move separately.
type Rollout struct {
	Name      string
	Number    int64 // of the release
	Created   time.Time
	Spec      api.RolloutSpec
	Change    *Change
	Policy    rollout.Policy
	Status    rollout.Status
	SteeredBy string // empty if no user has changed the spec since the hub last did
	Team      string // may steer the rollout; empty if only the platform may
	// ResourceVersion is that of the object when it was read.
	ResourceVersion string
	// Repeats means that the rollout is stopped only because an earlier one with the same content was.
	Repeats bool
	// Resumed means that a user has lifted such a stop.
	Resumed bool
	// AwaitsParent means that the rollout is held only until its region's turn comes.
	AwaitsParent bool
	// These are the fields of api.RolloutStatus.
	Previous, UndoTarget, UndoNote string
	PeakHealthy                    int
	FailedApps                     []string

	// New fills in the next fields.
	Apps     []string          // that the rollout still has, sorted
	Replaced map[string]string // the rollout that took each other app
	// BackOnly is set for an undo in a fleet where no release was ever approved. Its target is untried too, so only the
	// sites that have a later release get it.
	BackOnly     bool
	undoTargets  map[string]string // by app
	namesRelease bool              // this is the newest started main rollout, which sets Assignment.Release
	keepsName    bool              // set by partFor: the rollout leaves Assignment.Release as it is
	layout       *layout

	// SetMembers fills in the next fields.
	Members       []string            // in the order in which they are assigned
	Wave          map[string]int      // by member
	Changed       map[string]bool     // apps whose health counts
	KnownFailures map[string][]string // see Membership.Failed

	parentStop    bool
	retryNote     string
	shownReplaced int // how many replaced apps the stored status names
	legacy
}

// ReleaseName returns the name of the release with a number.
func ReleaseName(number int64) string { return fmt.Sprintf("r-%06d", number) }

// ReleaseNumber is the inverse of ReleaseName.
func ReleaseNumber(release string) (n int64, ok bool) {
	_, err := fmt.Sscanf(release, "r-%d", &n)
	return n, err == nil && ReleaseName(n) == release
}

// older reports whether release a came before b. "" comes before every release.
func older(a, b string) bool { return len(a) < len(b) || (len(a) == len(b) && a < b) }

func newer(a, b string) string {
	if older(a, b) {
		return b
	}
	return a
}

// MadeByHub reports whether the hub has created a Rollout object.
func MadeByHub(o *api.Rollout) bool {
	return o.Labels[LabelRelease] != "" || o.Labels[LabelEmptyRelease] != ""
}

// FromObjects returns the ledger of Rollout objects, for readers that assign nothing. It lacks the members.
func FromObjects(objects []*api.Rollout) *Ledger {
	var rollouts []*Rollout
	for _, o := range objects {
		if r := FromObject(o, func(string) bool { return true }); r != nil {
			rollouts = append(rollouts, r)
		}
	}
	return New(Arrange(rollouts), "")
}

// FromObject converts a Rollout object. It returns nil for one that the hub did not create. An undo to a release for
// which exists is false is ignored, and the status message says so.
func FromObject(o *api.Rollout, exists func(release string) bool) *Rollout {
	number, ok := ReleaseNumber(o.Spec.Release)
	if !ok || !MadeByHub(o) {
		return nil
	}
	r := &Rollout{
		Name: o.Name, Number: number, Spec: o.Spec, Change: changeOf(o), Status: statusFrom(o.Status),
		SteeredBy: o.Annotations[AnnotationSteeredBy], Team: o.Labels[api.LabelTeam], Previous: o.Status.Previous,
		UndoTarget: o.Status.UndoTarget, UndoNote: o.Status.UndoNote, PeakHealthy: o.Status.PeakHealthy,
		FailedApps: o.Status.FailedApps, shownReplaced: len(o.Status.Replaced), legacy: legacyOf(o),
		parentStop: o.Annotations[AnnotationParentStop] != "", ResourceVersion: o.ResourceVersion, Created: o.CreationTimestamp.Time,
	}
	// The waves were edited after the status was written, so its progress no longer applies.
	if r.Restarted() != o.Status.Restarted {
		r.Status.Wave, r.Status.Waves = 0, nil
	}
	// A rollout may be created stopped because it repeats stopped content. Once anybody has changed its spec, which
	// raises the generation, a stop is a decision about this rollout itself.
	r.Repeats = o.Generation <= 1 && (o.Annotations[AnnotationRepeats] != "" || startedStopped(o))
	r.AwaitsParent = o.Annotations[AnnotationParentStop] == "wait" && r.SteeredBy == "" && r.Status.State != rollout.Halted
	r.Policy = PolicyOf(o.Spec, r.Status.State)
	r.Policy.Undo = r.Policy.Undo && exists(o.Spec.Undo)
	r.Resumed = o.Annotations[AnnotationRepeats] != "" && !r.Policy.Stopped()
	return r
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
	p.Waveless, p.Canaries = len(p.Waves) == 0 && spec.AtOnce == 0, spec.Canaries
	p.Immediate = p.Waveless && p.Halt == rollout.Halt{}
	if len(p.Waves) == 0 {
		p.Waves = []rollout.Wave{{AtOnce: spec.AtOnce}}
	}
	return p
}

// IsMain reports whether the rollout has the name of its release.
func (r *Rollout) IsMain() bool { return r.Name == r.Spec.Release }

// IsEmpty reports whether the rollout was made without apps, only to give sites the release's name.
func (r *Rollout) IsEmpty() bool { return !r.IsLegacy() && len(r.Change.Apps) == 0 }

// IsActive reports whether steering the rollout still has an effect.
func (r *Rollout) IsActive() bool { return len(r.Apps) > 0 || (r.namesRelease && r.IsEmpty()) }

// Restarted returns Change.Restarted.
func (r *Rollout) Restarted() string { return r.change().Restarted }

// Parent returns Change.Parent.
func (r *Rollout) Parent() string { return r.change().Parent }

// Brought reports whether the rollout was made for an app, even if a newer one has taken the app since.
func (r *Rollout) Brought(app string) bool {
	if r.IsLegacy() {
		return r.legacyBrought(app)
	}
	_, ok := r.Change.Apps[app]
	return ok
}

// Covers reports whether an app still belongs to the rollout.
func (r *Rollout) Covers(app string) bool {
	_, found := slices.BinarySearch(r.Apps, app)
	return found
}

// Target is the release that the rollout assigns: its own, or the one that an undo returns to.
func (r *Rollout) Target() string {
	if r.Policy.Undo {
		return r.Spec.Undo
	}
	return r.Spec.Release
}

// TargetOf returns the release of an app that the rollout assigns. Several releases may have the same content of the
// app. Then it returns the newest, whose rendering is cached.
func (r *Rollout) TargetOf(app string) string {
	if r.Policy.Undo {
		return r.undoTargets[app]
	}
	return r.layout.spans[app].last
}

// targetIn is TargetOf for a site with some assignment. If the fleet's very first release was stopped, no version of an
// app was ever approved. An undo then neither takes the app from sites that have it nor gives it to others.
func (r *Rollout) targetIn(a Assignment, app string) string {
	fallback := r.Spec.Undo
	if !r.IsConverted() {
		fallback = cmp.Or(r.Change.Apps[app].UndoTo, fallback)
	}
	switch target, current := r.TargetOf(app), a.ReleaseOf(app); {
	case r.BackOnly && target != "" && !older(target, current):
		return current
	case target != "" || r.Spec.Undo == "":
		return target
	case older(fallback, current):
		return fallback
	default:
		return current
	}
}

// nameIn returns the release name that the rollout gives a site with some assignment.
func (r *Rollout) nameIn(a Assignment) string {
	switch {
	case !r.IsMain(), r.keepsName, older(r.Target(), r.layout.floor):
	case !r.Policy.Undo && older(a.Release, r.since()):
		return r.Spec.Release
	case r.Policy.Undo && r.namesRelease && older(r.Spec.Undo, a.Release):
		return r.Spec.Undo
	}
	return a.Release
}

// AppAssignedIn reports whether an assignment has one of the rollout's apps at its target.
func (r *Rollout) AppAssignedIn(a Assignment, app string) bool {
	if r.Policy.Undo {
		current, target, span := a.ReleaseOf(app), r.targetIn(a, app), r.layout.spans[app]
		return current == target || (span.has(current) && span.has(target))
	}
	return !r.Queued() && r.layout.spans[app].has(a.ReleaseOf(app))
}

// AssignedIn reports whether an assignment has every app of the rollout at its target.
func (r *Rollout) AssignedIn(a Assignment) bool {
	if r.namesRelease && a.Release != r.nameIn(a) {
		return false
	}
	return !slices.ContainsFunc(r.Apps, func(app string) bool { return !r.AppAssignedIn(a, app) })
}

// ApplyTo returns a with the rollout's apps at their target and all other apps unchanged.
func (r *Rollout) ApplyTo(a Assignment) Assignment {
	out := Assignment{Release: a.Release, Overrides: map[string]string{}, Given: a.Given}
	if name := r.nameIn(a); name != a.Release {
		out = r.layout.rename(a, name)
	} else {
		maps.Copy(out.Overrides, a.Overrides)
	}
	for _, app := range r.Apps {
		r.layout.set(out, app, r.targetIn(a, app))
	}
	return out
}

// GivenAt returns when the rollout changed something at a site, or the zero time.
func (r *Rollout) GivenAt(s *sites.Seat) time.Time {
	if at, ok := s.Given[r.Name]; ok {
		return time.Unix(at, 0)
	}
	for _, name := range r.earlierNames() {
		if at, ok := s.Given[name]; ok {
			return time.Unix(at, 0)
		}
	}
	return time.Time{}
}

// StillValid reports whether a step that was decided for r may still be carried out. Steps are decided without the
// lock, so a push or a user may have come in between. stored is a fresh read of r, or nil if r was deleted, and
// rolledOut is the newest release that has rollouts now.
func (l *Ledger) StillValid(r, stored *Rollout, rolledOut string) bool {
	return stored != nil && !older(l.Newest(), rolledOut) && stored.Spec.Undo == r.Spec.Undo &&
		stored.Spec.Override == r.Spec.Override && r.Policy.Same(stored.Policy) && r.sameRetries(stored)
}
