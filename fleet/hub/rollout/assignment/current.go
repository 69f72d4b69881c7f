package assignment

import (
	"cmp"
	"maps"
	"slices"
)

// An app's current rollout is the newest one that changed the app and has started. Only that rollout assigns, assesses,
// holds or undoes the app, also after it is done. An app without a current rollout is the same in all recent releases.

// span is a run of releases in which an app is the same.
type span struct{ first, last string }

func (s span) has(release string) bool { return !older(release, s.first) && !older(s.last, release) }

// layout is what the rollouts of one ledger share. Nothing changes it after New.
type layout struct {
	spans  map[string]span  // by app, the releases that have what its current rollout brings
	chains map[string][]int // by app, the rollouts that changed it: indexes into Ledger.Rollouts, newest first
	// lastLegacy is the newest release whose rollouts a hub before 0.5 made, or "".
	lastLegacy string
	// floor is the oldest release since which every change is sure to have a stored rollout. Older rollouts expire, so
	// the ledger cannot tell whether an app differs between releases before the floor.
	floor string
}

// Arrange sorts rollouts, newest release first and each release's main rollout last. The hub creates the main rollout
// last, so a release without one is still being created, and Arrange drops its rollouts.
func Arrange(rollouts []*Rollout) []*Rollout {
	newest := int64(0)
	for _, r := range rollouts {
		if r.IsMain() {
			newest = max(newest, r.Number)
		}
	}
	rollouts = slices.DeleteFunc(rollouts, func(r *Rollout) bool { return r.Number > newest })
	last := func(r *Rollout) int {
		if r.IsMain() {
			return 1
		}
		return 0
	}
	slices.SortFunc(rollouts, func(a, b *Rollout) int {
		return cmp.Or(cmp.Compare(b.Number, a.Number), last(a)-last(b), cmp.Compare(a.Name, b.Name))
	})
	return rollouts
}

// findCurrent fills in the layout, and the apps that each rollout still has.
func (l *Ledger) findCurrent() {
	l.layout = layout{spans: map[string]span{}, chains: map[string][]int{}, lastLegacy: l.readLegacy()}
	named := false
	for i, r := range l.Rollouts {
		r.layout, r.Apps, r.Replaced, r.namesRelease = &l.layout, nil, nil, false
		if r.IsLegacy() {
			continue
		}
		if r.IsMain() && !r.Queued() && !named {
			r.namesRelease, named = true, true
		}
		if l.recent(r) && !older(r.Spec.Release, l.lastLegacy) {
			l.floor = r.Spec.Release
		}
		for _, app := range slices.Sorted(maps.Keys(r.Change.Apps)) {
			l.claim(r, app)
			l.chains[app] = append(l.chains[app], i)
		}
	}
}

// claim gives r an app, unless a newer rollout has taken the app. A queued rollout takes apps only from queued ones.
func (l *Ledger) claim(r *Rollout, app string) {
	last := l.Newest()
	for n, i := range slices.Backward(l.chains[app]) {
		newer := l.Rollouts[i]
		if r.Queued() || !newer.Queued() {
			if r.Replaced == nil {
				r.Replaced = map[string]string{}
			}
			r.Replaced[app] = newer.Name
			return
		}
		if n == len(l.chains[app])-1 {
			last = newer.Change.Follows
		}
	}
	r.Apps = append(r.Apps, app)
	if !r.Queued() {
		l.spans[app] = span{r.since(), last}
	}
}

// CurrentRollout returns the rollout that decides about an app, or nil.
func (l *Ledger) CurrentRollout(app string) *Rollout {
	for _, i := range l.chains[app] {
		if r := l.Rollouts[i]; !r.Queued() {
			return r
		}
	}
	return nil
}

// RolloutFor returns the rollout that brought an app as a release has it, or nil if none is stored.
func (l *Ledger) RolloutFor(release, app string) *Rollout {
	for _, i := range l.chains[app] {
		if r := l.Rollouts[i]; !older(release, r.since()) {
			return r
		}
	}
	return l.legacyRolloutFor(release, app)
}

// successor returns the first rollout that took an app over after a release, or nil.
func (l *Ledger) successor(release, app string) *Rollout {
	for _, i := range slices.Backward(l.chains[app]) {
		if r := l.Rollouts[i]; older(release, r.since()) && !r.Queued() {
			return r
		}
	}
	return nil
}

// SameContent reports whether an app is known to be the same in two releases.
func (l *Ledger) SameContent(app, a, b string) bool {
	if span, ok := l.spans[app]; a == b || (ok && span.has(a) && span.has(b)) {
		return true
	}
	return !older(a, l.floor) && !older(b, l.floor) && l.RolloutFor(a, app) == l.RolloutFor(b, app)
}

// rename returns a under another release name. Each app that has a current rollout keeps its content, by an override if
// need be.
func (l *layout) rename(a Assignment, release string) Assignment {
	out := Assignment{Release: release, Overrides: map[string]string{}, Given: a.Given}
	for app := range l.spans {
		l.set(out, app, a.ReleaseOf(app))
	}
	return out
}

// set puts an app at a release. The app needs no override if the assignment's own release has the same content.
func (l *layout) set(a Assignment, app, release string) {
	if span := l.spans[app]; release == a.Release || (span.has(release) && span.has(a.Release)) {
		delete(a.Overrides, app)
	} else {
		a.Overrides[app] = release
	}
}
