package parent

import (
	"slices"

	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/internal/hubapi/regionapi"
)

// hasTurn is also true for a rollout that was done before the region joined.
func hasTurn(r *region, o *history.Rollout) bool { return r.Turns[o.Name] != 0 || o.Approves() }

// orderFor returns a region's order, without images and hosts.
func orderFor(all releases, r *region) *regionapi.Order {
	order := &regionapi.Order{Steering: map[string]regionapi.Steering{}}
	own := all.heldBy(r)
	if own != "" {
		order.Steering[all.commitOf(own)] = steeringFor(all, r, own)
	}
	if target := all.release(targetFor(all, r, own)); target.Name > own && target.Commit != "" {
		order.Release, order.Steering[target.Commit] = target, steeringFor(all, r, target.Name)
	}
	return order
}

// targetFor returns the newest release in which some rollout has its turn in a region. The region must not skip content
// that it is still to get: that of a rollout whose successor is queued.
func targetFor(all releases, r *region, own string) (target string) {
	i := slices.IndexFunc(all.Rollouts, func(o *history.Rollout) bool { return hasTurn(r, o) })
	if i < 0 {
		return ""
	}
	target = all.Rollouts[i].Spec.Release
	for _, o := range all.Active {
		for _, app := range o.Apps {
			if owner := all.Owner(app); o.Queued() && owner != nil && own < owner.Spec.Release {
				target = min(target, owner.TargetOf(app))
			}
		}
	}
	return target
}

// steeringFor says how a region steers its rollouts while it has a release.
func steeringFor(all releases, r *region, release string) regionapi.Steering {
	s := regionapi.Steering{Rollouts: map[string]string{}}
	for _, o := range all.Rollouts {
		brings := slices.DeleteFunc(slices.Clone(o.ChangedApps()), func(app string) bool { return all.RolloutFor(release, app) != o })
		for _, app := range brings {
			s.Rollouts[app] = o.Name
		}
		if o.Resumed {
			s.Resumed = append(s.Resumed, brings...)
		}
		s.Stops = append(s.Stops, stopsOfReplaced(all, r, o, slices.DeleteFunc(brings, o.Covers))...)
		if !o.IsActive() {
			continue
		}
		if o.Spec.Override {
			s.Overrides = append(s.Overrides, all.scope(o, o.Apps))
		}
		if stop := stopOf(all, r, o, release); stop.Kind != "" {
			s.Stops = append(s.Stops, stop)
		}
	}
	// Regions before 0.5 ignore From.
	s.Overrides = slices.DeleteFunc(s.Overrides, func(scope regionapi.Scope) bool { return scope.From > release })
	return s
}

// stopOf returns what an active rollout means for a region that has a release, or the zero Stop.
//
// A rollout of a later release counts too. A region may be far behind, and a user who stops the newest rollout of an app
// means to stop whatever of that app is on its way.
func stopOf(all releases, r *region, o *history.Rollout, release string) regionapi.Stop {
	stop := regionapi.Stop{Scope: all.scope(o, o.Apps), Reason: reasonOf(o)}
	behind := release < o.Spec.Release
	switch {
	case behind && (o.Queued() || o.IsEmpty()):
	case behind && o.Policy.Undo && o.Spec.Undo >= release: // the region is not past the undo's target
	case behind && o.Policy.Stopped():
		stop.Kind, stop.SparesDone, stop.From = regionapi.Hold, true, ""
		if o.Policy.Undo {
			stop.Kind, stop.To, stop.SparesDone = regionapi.Undo, all.release(o.Spec.Undo), false
		}
	case behind:
	case o.Policy.Undo && o.Spec.Undo < release:
		stop.Kind, stop.To, stop.Default = regionapi.Undo, all.release(o.Spec.Undo), o.Spec.Undo == o.UndoTarget
	case o.Policy.Stopped():
		stop.Kind = regionapi.Hold
	case !hasTurn(r, o):
		stop.Kind, stop.SparesDone, stop.Reason = regionapi.Wait, true, waitsForTurn
	}
	return stop
}

const waitsForTurn = "waits for earlier regions"

// stopsOfReplaced keeps back the content of apps that o has lost at the parent, and that a region has yet to replace.
func stopsOfReplaced(all releases, r *region, o *history.Rollout, apps []string) (stops []regionapi.Stop) {
	for _, app := range apps {
		stop := regionapi.Stop{Scope: regionapi.Scope{Apps: []string{app}, From: o.Spec.Release}, Reason: reasonOf(o)}
		switch how := all.StopOf(o, app); {
		case how == history.Undone:
			stop.Kind, stop.To, stop.Default = regionapi.Undo, all.release(o.Spec.Undo), o.Spec.Undo == "" || o.Spec.Undo == o.UndoTarget
		case how != "":
			stop.Kind = regionapi.Hold
		case !hasTurn(r, o) && !all.IsApproved(o.Spec.Release, app):
			stop.Kind, stop.SparesDone, stop.Reason = regionapi.Wait, true, waitsForTurn
		default:
			continue
		}
		stops = append(stops, stop)
	}
	return stops
}

func reasonOf(o *history.Rollout) string {
	text := "the parent has stopped " + o.Name
	if o.SteeredBy != "" {
		text = o.SteeredBy + " has stopped " + o.Name + " at the parent"
	}
	if o.Spec.Reason == "" {
		return text
	}
	return text + ": " + o.Spec.Reason
}
