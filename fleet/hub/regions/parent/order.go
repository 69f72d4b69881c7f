package parent

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
)

// hasTurn is also true for a rollout that was done before the region joined.
func hasTurn(r *region, o *assignment.Rollout) bool { return r.Turns[o.Name] != 0 || o.Approves() }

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
	i := slices.IndexFunc(all.Rollouts, func(o *assignment.Rollout) bool { return hasTurn(r, o) })
	if i < 0 {
		return ""
	}
	target = all.Rollouts[i].Spec.Release
	for _, o := range all.Active {
		// The apps that o still has can move only once the region has taken the replaced ones out of its rollout.
		if !o.Approves() && (hasTurn(r, o) || (o.Policy.Undo && own >= o.Spec.Release)) {
			for _, successor := range o.Replaced {
				target = max(target, all.Find(successor).Spec.Release)
			}
		}
	}
	for _, o := range all.Active {
		for _, app := range o.Apps {
			if current := all.CurrentRollout(app); o.Queued() && current != nil && own < current.Spec.Release {
				target = min(target, current.TargetOf(app))
			}
		}
	}
	return target
}

// steeringFor says how a region steers its rollouts while it has a release.
func steeringFor(all releases, r *region, release string) regionapi.Steering {
	s := regionapi.Steering{Rollouts: map[string]string{}, Stops: legacyStops(all, r, release)}
	for _, o := range all.Rollouts {
		if o.IsLegacy() {
			continue
		}
		for _, app := range o.ChangedApps() {
			brings := all.RolloutFor(release, app) == o
			if brings {
				s.Rollouts[app] = o.Name
			}
			if brings && o.Resumed {
				s.Resumed = append(s.Resumed, app)
			}
			switch {
			case o.Covers(app):
			case brings:
				s.Stops = appendStop(s.Stops, stopOfReplaced(all, r, o, app))
			case o.Spec.Release < release && !o.Queued():
				stop := stopOfReplaced(all, r, o, app)
				if stop.Kind == regionapi.Wait { // the turn never comes, and the successor would wait for it
					stop.Kind, stop.Reason = regionapi.Hold, "the parent has replaced "+o.Name
				}
				s.Earlier = appendStop(s.Earlier, stop)
			}
		}
		// Until a region has the next release, it would take the lack of a stop for the order to restore a site's edit.
		stoppedEdit := o.EditedSite() != "" && o.Policy.Stopped() && o.Spec.Release == release
		if !o.IsActive() && !stoppedEdit {
			continue
		}
		if o.Spec.Override && o.Spec.Release <= release {
			s.Overrides = append(s.Overrides, all.scope(o, o.Apps))
		}
		if at, ok := o.Spec.Retries[api.RetryAll]; ok && o.Spec.Release <= release {
			s.Retries = append(s.Retries, regionapi.Retry{Scope: all.scope(o, o.Apps), At: at.UTC()})
		}
		s.Stops = appendStop(s.Stops, stopOf(all, r, o, release))
	}
	return s
}

func appendStop(stops []regionapi.Stop, stop regionapi.Stop) []regionapi.Stop {
	if stop.Kind == "" {
		return stops
	}
	return append(stops, stop)
}

// undoOf completes a stop for an undone rollout. A converted one names its target, as it did before the upgrade.
func undoOf(all releases, o *assignment.Rollout, stop regionapi.Stop) regionapi.Stop {
	stop.Kind, stop.To = regionapi.Undo, all.release(o.Spec.Undo)
	stop.Default = o.Spec.Undo == "" || (o.Spec.Undo == o.UndoTarget && !o.IsConverted())
	return stop
}

// stopOf returns what an active rollout means for a region that has a release, or the zero Stop.
//
// A rollout of a later release counts too. A region may be far behind, and a user who stops the newest rollout of an app
// means to stop whatever of that app is on its way.
func stopOf(all releases, r *region, o *assignment.Rollout, release string) regionapi.Stop {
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
		return undoOf(all, o, stop)
	case o.Policy.Stopped():
		stop.Kind = regionapi.Hold
	case !hasTurn(r, o):
		stop.Kind, stop.SparesDone, stop.Reason = regionapi.Wait, true, reasonToWait(o)
	}
	return stop
}

func reasonToWait(o *assignment.Rollout) string {
	if o.Queued() {
		return "queued at the parent"
	}
	return assignment.ReasonAwaitsTurn
}

// stopOfReplaced keeps back the content of an app that o has lost at the parent, until a region has replaced the app
// too. It returns the zero Stop if the content may go on.
func stopOfReplaced(all releases, r *region, o *assignment.Rollout, app string) regionapi.Stop {
	how := all.StopOf(o, app)
	// Once o has lost the app, neither a turn of its other apps nor their approval is evidence for this one.
	if how == "" && ((len(o.Apps) == 0 && hasTurn(r, o)) || all.IsApproved(o.Spec.Release, app)) {
		return regionapi.Stop{}
	}
	stop := regionapi.Stop{Scope: all.scope(o, []string{app}), Kind: regionapi.Hold, Reason: reasonOf(o)}
	if how == assignment.Undone {
		return undoOf(all, o, stop)
	}
	if how == "" {
		stop.Kind, stop.SparesDone, stop.Reason = regionapi.Wait, true, reasonToWait(o)
	}
	return stop
}

func reasonOf(o *assignment.Rollout) string {
	text := "the parent has stopped " + o.Name
	if o.SteeredBy != "" {
		text = o.SteeredBy + " has stopped " + o.Name + " at the parent"
	}
	if o.Spec.Reason == "" {
		return text
	}
	return text + ": " + o.Spec.Reason
}
