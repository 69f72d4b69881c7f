package draft

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/internal/prose"
)

// Content that was halted, held or undone stays stopped across pushes. No list of it is kept: rollouts record what was
// stopped, and releases what they brought. New content is a new attempt, and resuming is a user's statement that the
// content is good.

// findStopped fills in b.stopped.
func (b *builder) findStopped() error {
	if !slices.ContainsFunc(b.Past, func(r *history.Rollout) bool { return r.Policy.Stopped() }) {
		return nil
	}
	failing := map[sites.ToldApp]bool{}
	err := b.State.EachSite(func(s *sites.Seat) {
		for _, st := range s.States {
			failed := st.State == wire.StateRolledBack || st.State == wire.StateFailed || st.State == wire.StateDegraded
			if failed && s.Unfit[st.App] == "" { // a site that cannot run an app never tried its bundle
				failing[sites.ToldApp{App: st.App, Bundle: st.Wanted}] = true
			}
		}
	})
	if err != nil {
		return err
	}
	search := stopSearch{
		next: b.bundles, bundlesAt: b.State.Bundles, compareValues: b.valueComparer(),
		failsSomewhere: func(app string, digests []string) bool {
			return slices.ContainsFunc(digests, func(d string) bool { return failing[sites.ToldApp{App: app, Bundle: wire.Digest(d)}] })
		},
	}
	b.stopped, err = search.run(b.Past)
	return err
}

// findStoppedRemovals fills in b.stoppedRemovals, because findStopped compares content and a removed app has none. Each
// release inherits such a stop, so the newest one has it.
func (b *builder) findStoppedRemovals(removed map[string]*repo.App) error {
	b.stoppedRemovals = map[string]*history.Rollout{}
	for _, r := range b.Past {
		if len(removed) == 0 || r.Number != b.Past[0].Number || !r.Policy.Stopped() {
			continue
		}
		brought, err := b.State.Bundles(r.Spec.Release)
		if err != nil {
			return err
		}
		for app := range removed {
			if r.Covers(app) && len(brought[app]) == 0 {
				b.stoppedRemovals[app] = r
			}
		}
	}
	return nil
}

// stopSearch finds the apps of a new release whose content is stopped.
type stopSearch struct {
	next           history.Bundles
	bundlesAt      func(release string) (history.Bundles, error)
	failsSomewhere func(app string, digests []string) bool
	compareValues  valueComparer

	found map[string]*history.Rollout
}

// run returns, by app, the newest rollout that stopped its content. past is newest first.
func (s *stopSearch) run(past []*history.Rollout) (map[string]*history.Rollout, error) {
	s.found = map[string]*history.Rollout{}
	seen := map[string]bool{}
	for i, r := range past {
		if !r.Policy.Stopped() {
			continue
		}
		if r.InheritsStop { // every release since the stop has such a copy; the newest and the original suffice
			key := fmt.Sprint(r.Spec.Apps, r.Spec.Reason)
			if seen[key] {
				continue
			}
			seen[key] = true
		}
		repeated, failed, err := s.brought(r, "")
		if err != nil {
			return nil, err
		}
		// The halt rule stops all apps that came together, but only those that failed stay stopped. A user's hold or
		// undo applies to all of them.
		onlyFailed := r.SteeredBy == "" && !r.InheritsStop && len(failed) > 0
		for _, app := range repeated {
			if s.found[app] != nil || onlyFailed && !slices.Contains(failed, app) {
				continue
			}
			resumed, err := s.resumed(past[:i], r, app)
			if err != nil {
				return nil, err
			}
			if !resumed {
				s.found[app] = r
			}
		}
	}
	return s.found, nil
}

// resumed reports whether one of the newer rollouts has let through the content of an app that r stopped.
func (s *stopSearch) resumed(newer []*history.Rollout, r *history.Rollout, app string) (bool, error) {
	for _, later := range newer {
		if later.Number == r.Number || later.Policy.Stopped() || !later.Covers(app) {
			continue
		}
		if repeated, _, err := s.brought(later, app); err != nil || len(repeated) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// brought examines the apps whose content r introduced, or just one of them if only is set. It returns those that the
// new release repeats, and those that fail at some site.
func (s *stopSearch) brought(r *history.Rollout, only string) (repeated, failed []string, err error) {
	after, err := s.bundlesAt(r.Spec.Release)
	if err != nil {
		return nil, nil, err
	}
	baseline := cmp.Or(r.Spec.Undo, r.Previous)
	before, err := s.bundlesAt(baseline)
	if err != nil {
		return nil, nil, err
	}
	for _, app := range slices.Sorted(maps.Keys(after)) {
		if !r.Covers(app) || only != "" && only != app || slices.Contains(r.TeamApps, app) {
			continue
		}
		introduced, again := !before.Has(app, after[app]), after.Has(app, s.next[app]) && !before.Has(app, s.next[app])
		if decided := s.found[app] != nil; !introduced || again && !decided {
			if introduced, again, err = s.compareValues(r, baseline, app, again, decided); err != nil {
				return nil, nil, err
			}
		}
		if introduced && s.failsSomewhere(app, after[app]) {
			failed = append(failed, app)
		}
		if introduced && again {
			repeated = append(repeated, app)
		}
	}
	return repeated, failed, nil
}

// whyStopped returns the reason for a rollout that inherits r's stop.
func whyStopped(r *history.Rollout) string {
	if r.InheritsStop {
		return r.Spec.Reason
	}
	what := "halted"
	switch {
	case r.Policy.Undo:
		what = "undone"
	case r.SteeredBy != "":
		what = "held"
	}
	text := fmt.Sprintf("this content was %s by %s", what, cmp.Or(r.SteeredBy, "the hub"))
	if text += " in " + r.Name; r.Spec.Reason != "" {
		text += " (" + prose.Truncate(r.Spec.Reason, 700) + ")"
	}
	return text + "; push a fix, or resume it"
}
