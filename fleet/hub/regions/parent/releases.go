package parent

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
)

// releases is the parent's ledger, with the commits by which regions know its releases.
type releases struct {
	*assignment.Ledger
	commitOf func(release string) string
}

func releasesOf(rollouts []*api.Rollout, commitOf func(release string) string) releases {
	return releases{assignment.FromObjects(rollouts), commitOf}
}

func (all releases) release(name string) regionapi.Release {
	return regionapi.Release{Name: name, Commit: all.commitOf(name)}
}

// heldBy returns the release that a region has made last, or "" if that commit is not one of the parent's.
func (all releases) heldBy(r *region) string {
	has := r.State.Release
	if has.Commit == "" {
		return ""
	}
	if all.release(has.Name) == has {
		return has.Name
	}
	for _, o := range all.Rollouts {
		if all.commitOf(o.Spec.Release) == has.Commit {
			return o.Spec.Release
		}
	}
	return ""
}

// scope selects a region's rollouts that bring the same content of some apps as o. An empty rollout stands for all
// that no other rollout of the parent has.
func (all releases) scope(o *assignment.Rollout, apps []string) regionapi.Scope {
	s := regionapi.Scope{Apps: apps, From: o.Spec.Release}
	if len(apps) == 0 {
		for _, other := range all.Active {
			s.Except = append(s.Except, other.Apps...)
		}
		return s
	}
	for _, later := range all.Rollouts {
		if later.Number <= o.Number {
			break
		}
		if slices.ContainsFunc(apps, later.Brought) {
			s.Before = later.Spec.Release
		}
	}
	if o.IsConverted() {
		s.From, s.After = "", map[string]string{}
		for _, app := range apps {
			s.After[app] = all.BaselineOf(o, app)
		}
	}
	return s
}

// ownWaves is the number of a rollout's waves for the parent's own sites. The regions' waves follow them.
func ownWaves(spec *api.RolloutSpec) int { return max(len(spec.Waves), 1) }
