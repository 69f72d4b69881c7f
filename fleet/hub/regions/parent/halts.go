package parent

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

// addHalts holds the parent's rollouts for a region that has halted or undone one by itself.
func (p plan) addHalts(all releases, r *region) {
	own := all.heldBy(r)
	if own == "" || !r.live {
		return
	}
	for i := range r.State.Rollouts {
		one := &r.State.Rollouts[i]
		if one.StoppedBy == "" || one.State == api.RolloutHeld {
			continue
		}
		for _, o := range all.Active {
			if !o.Policy.Stopped() && !o.Queued() && p.holds[o.Name] == "" && all.halts(o, own, one) {
				p.holds[o.Name] = statustext.RegionHalt(r.Name, one.Name, one.Message).Format()
			}
		}
	}
}

// halts reports whether a region's halted or undone rollout must stop o. own is the region's release.
func (all releases) halts(o *assignment.Rollout, own string, one *regionapi.Rollout) bool {
	scope := all.scope(o, o.Apps)
	switch {
	case one.StoppedBy == regionapi.ByParent:
		// Only a user forgives failures. The parent may have ended its halt before it heard that a further app fails.
		return o.SteeredBy == "" && scope.Covers(one) && slices.ContainsFunc(one.FailedApps, o.Covers)
	case one.StoppedBy != regionapi.ByRegion:
		return false
	case o.Spec.Release <= own || o.IsEmpty():
		return scope.Covers(one)
	}
	// A newer rollout of the same apps may bring the same content, unless it was pushed or resumed in view of the halt.
	return o.SteeredBy == "" && slices.ContainsFunc(one.Apps, func(app string) bool {
		return o.Covers(app) && o.Change.Apps[app].Stop != assignment.Halted
	})
}

// failedAppsIn lists the apps for which a region has stopped its part of o. An undo is about all apps.
func failedAppsIn(all releases, o *assignment.Rollout, r *region) (apps []string) {
	for i := range r.State.Rollouts {
		switch one := &r.State.Rollouts[i]; {
		case one.State != api.RolloutHalted && one.State != api.RolloutUndone, !all.scope(o, o.Apps).Covers(one):
		case len(one.FailedApps) > 0:
			apps = append(apps, one.FailedApps...)
		default:
			apps = append(apps, one.Apps...)
		}
	}
	return slices.DeleteFunc(apps, func(app string) bool { return !o.Brought(app) })
}
