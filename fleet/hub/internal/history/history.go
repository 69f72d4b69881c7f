package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/hub/internal/schedule"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/internal/prose"
)

// KeepReleases is the number of newest releases whose rollouts are kept in any case.
const KeepReleases = 100

// History is all stored rollouts. The zero value approves nothing.
type History struct {
	Rollouts []*Rollout // in the order of Arrange
	Active   []*Rollout // those of the newest release; only they assign anything
	// Legacy is the newest release older than every rollout. Hubs without rollouts gave each release to all sites.
	Legacy string
	// Windows are the fleet's windows and freezes.
	Windows *schedule.Set
	// Loading means that the rollouts and windows have not been read yet, so no assignment may change.
	Loading bool
}

// Arrange sorts rollouts, newest release first and each release's catch-all last, and fills in Named. It drops the
// rollouts of a release that is still being created: the catch-all is created last.
func Arrange(rollouts []*Rollout) []*Rollout {
	newest, named := int64(0), map[int64]map[string]bool{}
	for _, r := range rollouts {
		if named[r.Number] == nil {
			named[r.Number] = map[string]bool{}
		}
		r.Named = named[r.Number]
		for _, app := range r.Spec.Apps {
			r.Named[app] = true
		}
		if r.IsCatchAll() {
			newest = max(newest, r.Number)
		}
	}
	rollouts = slices.DeleteFunc(rollouts, func(r *Rollout) bool { return r.Number > newest })
	slices.SortFunc(rollouts, func(a, b *Rollout) int {
		return cmp.Or(cmp.Compare(b.Number, a.Number), cmp.Compare(len(b.Spec.Apps), len(a.Spec.Apps)), cmp.Compare(a.Name, b.Name))
	})
	return rollouts
}

// New returns the history of arranged rollouts, and fills in their UndoOverrides, Previous and UndoTarget.
func New(rollouts []*Rollout, legacy string) *History {
	h := &History{Rollouts: rollouts, Legacy: legacy}
	for _, r := range slices.Backward(rollouts) { // an undo depends on the undos before it
		r.UndoOverrides, r.BackOnly = h.undoOverrides(r), h.backOnly(r)
	}
	for _, r := range rollouts {
		if r.Number != rollouts[0].Number {
			break
		}
		h.Active = append(h.Active, r)
		if r.Previous == "" {
			r.Previous = h.approvedOf(r.firstApp(), r.Number)
		}
		if r.UndoTarget == "" {
			r.UndoTarget, r.UndoNote = h.undoTarget(r)
		}
	}
	return h
}

// Clone returns a snapshot. It shares the rollouts' maps and slices, which are replaced but never modified.
func (h *History) Clone() *History {
	out := &History{Legacy: h.Legacy, Windows: h.Windows, Loading: h.Loading}
	for _, r := range h.Rollouts {
		out.Rollouts = append(out.Rollouts, new(*r))
	}
	out.Active = out.Rollouts[:len(h.Active)]
	return out
}

// Newest returns the release of the active rollouts, or "" if there is none.
func (h *History) Newest() string {
	if len(h.Active) == 0 {
		return ""
	}
	return h.Active[0].Spec.Release
}

// Steer updates r with the spec of stored, a fresh read of the same rollout. It reports whether the target, the
// hold or the override changed, in which case every site must be observed again.
func (h *History) Steer(r, stored *Rollout) (retargeted bool) {
	retargeted = stored.Policy.Undo != r.Policy.Undo || stored.Policy.Undo && stored.Spec.Undo != r.Spec.Undo
	retargeted = retargeted || stored.Policy.Hold != r.Policy.Hold || stored.Spec.Override != r.Spec.Override
	r.Spec, r.Policy, r.SteeredBy = stored.Spec, stored.Policy, stored.SteeredBy
	r.UndoOverrides, r.BackOnly = h.undoOverrides(r), h.backOnly(r)
	if r.UndoTarget == "" { // not in New, which does not know the rollout's predecessors yet
		r.UndoTarget, r.UndoNote = h.unapprovedTarget(r)
	}
	return retargeted
}

// Approved returns, for each app, the newest release that went to all sites. Its Release is "" if there is none yet.
func (h *History) Approved() Assignment {
	approved := Assignment{Release: h.approvedOf("", 0), Overrides: map[string]string{}}
	for app := range h.namedApps() {
		if release := h.approvedOf(app, 0); release != approved.Release {
			approved.Overrides[app] = release
		}
	}
	return approved
}

// Needed returns the releases that make up Approved. Neither they nor their rollouts may be deleted.
func (h *History) Needed() map[string]bool {
	approved := h.Approved()
	needed := map[string]bool{approved.Release: true}
	for _, release := range approved.Overrides {
		needed[release] = true
	}
	return needed
}

// Expired returns the rollouts that are neither recent nor needed.
func (h *History) Expired() []*Rollout {
	var expired []*Rollout
	needed := h.Needed()
	for _, r := range h.Rollouts {
		if r.Number <= h.Rollouts[0].Number-KeepReleases && !needed[r.Spec.Release] {
			expired = append(expired, r)
		}
	}
	return expired
}

// Supersede closes the status of older releases' rollouts, which nothing updates any more, and returns those that it
// changed. An unfinished rollout becomes Superseded. A finished one stops counting sites as waiting or changing.
func (h *History) Supersede(now time.Time) (changed []*Rollout) {
	for _, r := range h.Rollouts[len(h.Active):] {
		s := &r.Status
		switch {
		case !s.State.Final():
			s.State, s.Since, s.Message = rollout.Superseded, now, h.Newest()+" has taken over"
		case Unsettled(s.Totals)+s.Totals.Postponed > 0:
			s.Message = fmt.Sprintf("%s has taken over before %s had settled", h.Newest(), prose.Count(Unsettled(s.Totals)+s.Totals.Postponed, "site"))
		default:
			continue
		}
		s.Waves = slices.Clone(s.Waves)
		counts := []*rollout.Counts{&s.Totals, &s.Later}
		for i := range s.Waves {
			counts = append(counts, &s.Waves[i].Counts)
		}
		for _, c := range counts {
			c.Waiting, c.Changing, c.Staging, c.Staged, c.Postponed = 0, 0, 0, 0, 0
		}
		changed = append(changed, r)
	}
	return changed
}

// Unsettled counts the reachable sites that a rollout still waits for.
func Unsettled(c rollout.Counts) int { return c.Waiting + c.Changing + c.Staging + c.Staged }

// namedApps returns the apps that ever had a rollout of their own.
func (h *History) namedApps() map[string]bool {
	apps := map[string]bool{}
	for _, r := range h.Rollouts {
		for _, app := range r.Spec.Apps {
			apps[app] = true
		}
	}
	return apps
}

// approvedOf returns the newest approved release of an app, or of the catch-all if app is "". If before is not 0, only
// releases with a lower number count.
func (h *History) approvedOf(app string, before int64) string {
	number := int64(0) // the last release whose rollout of the app was examined
	for _, r := range h.Rollouts {
		if before != 0 && r.Number >= before || number == r.Number {
			continue
		}
		if r.Spec.Apps != nil && !slices.Contains(r.Spec.Apps, app) {
			continue
		}
		number = r.Number
		switch {
		case r.BackOnly: // approves nothing
		case r.Policy.Undo:
			return r.TargetOf(app)
		case r.Status.State == rollout.Done && !r.Policy.Hold:
			return r.Spec.Release
		}
	}
	return h.Legacy
}

// undoOverrides finds the apps that were stopped in the release to which r is undone, with their approved release.
// It also spares the teams' apps.
func (h *History) undoOverrides(r *Rollout) map[string]string {
	if !r.Policy.Undo {
		return nil
	}
	number, _ := ReleaseNumber(r.Spec.Undo)
	overrides := map[string]string{}
	for _, older := range h.Rollouts {
		if older.Number != number {
			continue
		}
		for _, app := range older.Spec.Apps {
			if at := h.approvedOf(app, number+1); at != r.Spec.Undo {
				overrides[app] = at
			}
		}
	}
	for _, app := range r.TeamApps {
		overrides[app] = r.Spec.Release
	}
	return overrides
}
