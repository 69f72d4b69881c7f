package parent

import (
	"cmp"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/internal/hubapi/regionapi"
)

// release is one of the parent's releases, with its rollouts.
type release struct {
	regionapi.Release
	number   int64
	rollouts []*api.Rollout // by name
}

// releases are sorted, oldest first.
type releases []*release

// releasesOf leaves out a release whose rollouts are still being created: the catch-all comes last.
func releasesOf(rollouts []*api.Rollout, commitOf func(release string) string) releases {
	byName := map[string]*release{}
	for _, o := range rollouts {
		name := o.Spec.Release
		number, ok := history.ReleaseNumber(name)
		if !ok || o.Labels[history.LabelRelease] == "" {
			continue
		}
		if byName[name] == nil {
			byName[name] = &release{Release: regionapi.Release{Name: name, Commit: commitOf(name)}, number: number}
		}
		byName[name].rollouts = append(byName[name].rollouts, o)
	}
	all := slices.DeleteFunc(slices.Collect(maps.Values(byName)), func(r *release) bool {
		slices.SortFunc(r.rollouts, func(a, b *api.Rollout) int { return cmp.Compare(a.Name, b.Name) })
		return r.Commit == "" || len(r.rollouts[0].Spec.Apps) > 0 // the catch-all has the release's own name
	})
	slices.SortFunc(all, func(a, b *release) int { return cmp.Compare(a.number, b.number) })
	return all
}

// newestWith returns the newest release that match takes, or nil.
func (all releases) newestWith(match func(*release) bool) *release {
	for _, r := range slices.Backward(all) {
		if match(r) {
			return r
		}
	}
	return nil
}

// heldBy returns the release that a region has made last, or nil if that commit is not one of the parent's.
func (all releases) heldBy(r *region) *release {
	has := r.State.Release
	return cmp.Or(all.newestWith(func(one *release) bool { return one.Release == has }),
		all.newestWith(func(one *release) bool { return one.Commit == has.Commit }))
}

func (r *release) scope(o *api.Rollout) regionapi.Scope {
	if len(o.Spec.Apps) > 0 {
		return regionapi.Scope{Apps: o.Spec.Apps}
	}
	named := history.TeamAppsOf(o)
	for _, other := range r.rollouts {
		named = append(named, other.Spec.Apps...)
	}
	return regionapi.Scope{Except: named}
}

func stopped(o *api.Rollout) bool { return o.Spec.Hold || o.Spec.Undo != "" }

func approved(o *api.Rollout) bool { return o.Status.State == api.RolloutDone && !stopped(o) }

// ownWaves is the number of a rollout's waves for the parent's own sites. The regions' waves follow them.
func ownWaves(spec *api.RolloutSpec) int { return max(len(spec.Waves), 1) }
