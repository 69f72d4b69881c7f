package parent

import (
	"cmp"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/internal/hubapi/regionapi"
)

// hasTurn is also true for a rollout that was done before the region joined.
func hasTurn(r *region, o *api.Rollout) bool { return r.Turns[o.Name] != 0 || approved(o) }

// orderFor returns a region's order, without images and hosts.
func orderFor(all releases, r *region) *regionapi.Order {
	order := &regionapi.Order{Steering: map[string]regionapi.Steering{}}
	own := all.heldBy(r)
	target := all.newestWith(func(rel *release) bool {
		return slices.ContainsFunc(rel.rollouts, func(o *api.Rollout) bool { return hasTurn(r, o) })
	})
	if own != nil {
		order.Steering[own.Commit] = steeringFor(all, r, own, own)
	}
	if target != nil && (own == nil || target.number > own.number) {
		order.Release, order.Steering[target.Commit] = target.Release, steeringFor(all, r, target, cmp.Or(own, target))
	}
	return order
}

// steeringFor says how a region steers its rollouts of a release. own is the release that the region has now.
//
// Stops of later releases count too. A region may be far behind, and a user who stops the newest rollout means to stop
// whatever is on its way.
func steeringFor(all releases, r *region, of, own *release) (s regionapi.Steering) {
	for _, rel := range all {
		for _, o := range rel.rollouts {
			inherited := o.Annotations[history.AnnotationInheritsStop] != ""
			if inherited && !stopped(o) && (rel == of || own.number < rel.number && rel.number < of.number) {
				s.Resumed = append(s.Resumed, o.Spec.Apps...)
			}
			if rel.number < of.number {
				continue
			}
			if rel == of && o.Spec.Override {
				s.Overrides = append(s.Overrides, rel.scope(o))
			}
			stop := regionapi.Stop{Scope: rel.scope(o), SparesDone: rel != of, Reason: reasonOf(o)}
			switch back, valid := history.ReleaseNumber(o.Spec.Undo); {
			case valid && back < of.number:
				stop.Kind, stop.To.Name, stop.SparesDone = regionapi.Undo, o.Spec.Undo, false
				if to := all.newestWith(func(one *release) bool { return one.number == back }); to != nil {
					stop.To = to.Release
				}
			case valid && rel != of: // the region is not past the undo's target
				continue
			case stopped(o):
				stop.Kind = regionapi.Hold
			case rel == of && !hasTurn(r, o):
				stop.Kind, stop.SparesDone, stop.Reason = regionapi.Wait, true, "waits for earlier regions"
			default:
				continue
			}
			s.Stops = append(s.Stops, stop)
		}
	}
	return s
}

func reasonOf(o *api.Rollout) string {
	text := "the parent has stopped " + o.Name
	if by := o.Annotations[history.AnnotationSteeredBy]; by != "" {
		text = by + " has stopped " + o.Name + " at the parent"
	}
	if o.Spec.Reason == "" {
		return text
	}
	return text + ": " + o.Spec.Reason
}
