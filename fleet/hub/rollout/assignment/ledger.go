package assignment

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/internal/prose"
)

// KeepReleases is the number of newest releases whose rollouts are kept in any case.
const KeepReleases = 100

// Ledger is all stored rollouts, with what follows from them. The zero value approves nothing.
type Ledger struct {
	Rollouts []*Rollout // in the order of Arrange
	Active   []*Rollout // those that have an app, are queued for one, or give sites the newest release's name
	// PreRollout is the newest release that is older than every rollout, or "". Hubs without rollouts gave each release
	// to all sites, so it counts as approved.
	PreRollout string
	// Windows are the fleet's windows and freezes.
	Windows *schedule.Set
	// UpgradeApps are the apps of the newest release that have a ClusterVersion.
	UpgradeApps map[string]bool
	// Loading means that the rollouts and windows have not been read yet, so no assignment may change.
	Loading bool

	layout
}

// New returns the ledger of rollouts that are in the order of Arrange. It fills in which apps each still has, and where
// an undo takes them.
func New(rollouts []*Rollout, preRollout string) *Ledger {
	l := &Ledger{Rollouts: rollouts, PreRollout: preRollout}
	l.findCurrent()
	for _, r := range slices.Backward(rollouts) { // an undo depends on the undos before it
		l.setUndoTargets(r)
	}
	l.listActive()
	return l
}

func (l *Ledger) listActive() {
	l.Active = slices.DeleteFunc(slices.Clone(l.Rollouts), func(r *Rollout) bool { return !r.IsActive() })
}

// Clone returns a snapshot. It shares the rollouts' maps and slices, which are replaced but never modified.
func (l *Ledger) Clone() *Ledger {
	out := &Ledger{PreRollout: l.PreRollout, Windows: l.Windows, UpgradeApps: l.UpgradeApps, Loading: l.Loading, layout: l.layout}
	for _, r := range l.Rollouts {
		out.Rollouts = append(out.Rollouts, new(*r))
	}
	out.listActive()
	return out
}

// Newest returns the newest release that has all its rollouts, or "".
func (l *Ledger) Newest() string {
	if len(l.Rollouts) == 0 {
		return ""
	}
	return l.Rollouts[0].Spec.Release
}

// Find returns the rollout with a name, or nil.
func (l *Ledger) Find(name string) *Rollout {
	if i := slices.IndexFunc(l.Rollouts, func(r *Rollout) bool { return r.Name == name }); i >= 0 {
		return l.Rollouts[i]
	}
	return nil
}

// Resolve is Find that also takes RELEASE-APP for the rollout that brought the app as the release has it.
func (l *Ledger) Resolve(name string) *Rollout {
	release, app := api.SplitRolloutName(name)
	if r := l.Find(name); r != nil || app == "" || older(l.Newest(), release) {
		return r
	}
	return l.RolloutFor(release, app)
}

// Steer updates r with the spec of stored, a fresh read of the same rollout. It reports whether the target, the
// hold, the override or the retries changed, in which case every site must be observed again.
func (l *Ledger) Steer(r, stored *Rollout) (retargeted bool) {
	retargeted = stored.Policy.Undo != r.Policy.Undo || (stored.Policy.Undo && stored.Spec.Undo != r.Spec.Undo)
	retargeted = retargeted || stored.Policy.Hold != r.Policy.Hold || stored.Spec.Override != r.Spec.Override || !r.sameRetries(stored)
	r.Spec, r.Policy, r.SteeredBy = stored.Spec, stored.Policy, stored.SteeredBy
	r.Repeats, r.AwaitsParent, r.parentStop = stored.Repeats, stored.AwaitsParent, stored.parentStop
	l.setUndoTargets(r)
	return retargeted
}

func (l *Ledger) recent(r *Rollout) bool { return r.Number > l.Rollouts[0].Number-KeepReleases }

// Needed returns the releases that active rollouts assign or can return to. Neither those releases nor their rollouts
// may be deleted.
func (l *Ledger) Needed() map[string]bool {
	needed := map[string]bool{l.approvedName(): true}
	for _, r := range l.Active {
		if r.Change.Removes && r.Approves() && !l.recent(r) {
			// A rollout that removed apps stays their current one for ever. It is let go, or every app that ever
			// existed would keep a release from being deleted.
			continue
		}
		needed[r.Spec.Release], needed[r.Spec.Undo] = true, true
		for _, app := range r.Apps {
			b := r.Change.Apps[app]
			needed[b.Approved], needed[b.UndoTo], needed[r.TargetOf(app)] = true, true, true
			b = l.baseline(r, app)
			needed[b.Approved], needed[b.UndoTo] = true, true
			for _, i := range l.chains[app] { // a queued rollout marks the end of r's span
				if later := l.Rollouts[i]; later.Number > r.Number {
					needed[later.Spec.Release] = true
				}
			}
		}
	}
	// An old rollout may be kept because its release is needed. If the rollouts that took its apps were deleted, it
	// would become current again, so their releases are needed too.
	for _, r := range slices.Backward(l.Rollouts) {
		for app := range r.Replaced {
			if current := l.CurrentRollout(app); current != nil && needed[r.Spec.Release] {
				needed[current.Spec.Release] = true
			}
		}
	}
	return needed
}

// Expired returns the rollouts that are neither recent nor needed. They must be deleted in this order, oldest first.
func (l *Ledger) Expired() []*Rollout {
	var expired []*Rollout
	needed := l.Needed()
	for _, r := range slices.Backward(l.Rollouts) {
		if !l.recent(r) && !needed[r.Spec.Release] {
			expired = append(expired, r)
		}
	}
	return expired
}

// Supersede closes the status of the rollouts that are no longer active, and returns those that it changed. An
// unfinished rollout becomes Superseded. A finished one stops counting sites as waiting or changing.
func (l *Ledger) Supersede(now time.Time) (changed []*Rollout) {
	for _, r := range l.Rollouts {
		if r.IsActive() {
			continue
		}
		s, left := &r.Status, Unsettled(r.Status.Totals)+r.Status.Totals.Postponed
		switch {
		case s.State == "" && r.IsEmpty() && !r.Policy.Stopped(): // a rollout without apps has nothing to wait for
			s.State, s.Since, s.Message = rollout.Done, now, noAppsMessage
		case !s.State.Final():
			s.State, s.Since, s.Message = rollout.Superseded, now, l.TakenOver(r)
		case left > 0:
			s.Message = fmt.Sprintf("%s before %s had settled", l.TakenOver(r), prose.Count(left, "site"))
		case len(r.Replaced) == r.shownReplaced:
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

const noAppsMessage = "the release changes no app of this rollout"

// TakenOver names the successors of a rollout that is no longer active.
func (l *Ledger) TakenOver(r *Rollout) string {
	names := slices.Compact(slices.Sorted(maps.Values(r.Replaced)))
	if len(names) == 0 {
		names = []string{l.Newest()}
	}
	return prose.Some(names, 3) + prose.Pick(len(names), " has", " have") + " taken over"
}

// Unsettled counts the reachable sites that a rollout still waits for.
func Unsettled(c rollout.Counts) int { return c.Waiting + c.Changing + c.Staging + c.Staged }
