package parent

import "github.com/atollhq/atoll/fleet/api/hubapi/regionapi"

// Before 0.5, each release had rollouts for all apps: copies of the unfinished ones, and a catch-all. This file deals
// with such records at the parent.

// legacyStops keeps up the stops of a release that the parent had superseded before its upgrade.
func legacyStops(all releases, r *region, release string) (stops []regionapi.Stop) {
	var named []string
	for _, o := range all.Rollouts { // the catch-all comes last
		if o.Spec.Release != release {
			continue
		}
		named = append(named, o.Spec.Apps...)
		stop := regionapi.Stop{Scope: regionapi.Scope{Apps: o.Spec.Apps}, Reason: reasonOf(o)}
		if o.IsMain() {
			stop.Except = named
		}
		switch {
		case !o.IsLegacy():
		case o.Policy.Undo && o.Spec.Undo < release:
			stop.Kind, stop.To = regionapi.Undo, all.release(o.Spec.Undo)
		case o.Policy.Stopped():
			stop.Kind = regionapi.Hold
		case !hasTurn(r, o):
			stop.Kind, stop.SparesDone, stop.Reason = regionapi.Wait, true, reasonToWait(o)
		}
		stops = appendStop(stops, stop)
	}
	return stops
}
