package parent

import (
	"context"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
)

// Before 0.5, each release had rollouts for all apps: copies of the unfinished ones, and a catch-all. This file deals
// with such records at the parent, and with regions that still make them.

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

// admitUndo refuses an undo that would take further apps back in a region.
func (p *Parent) admitUndo(ctx context.Context, o *api.Rollout, was string) error {
	if o.Spec.Undo == "" || o.Spec.Undo == was {
		return nil
	}
	regions, err := p.lastKnown(ctx)
	if err != nil {
		return err
	}
	for _, r := range regions {
		if len(r.State.Rollouts) == 0 || r.State.Rollouts[0].Release != "" {
			continue
		}
		rollouts, ok := p.cfg.Rollouts()
		if !ok {
			return errStarting
		}
		if undoTakesOthers(assignment.FromObjects(rollouts), o, &r.State) {
			return fmt.Errorf("region %s cannot undo these apps apart from others: upgrade its hub, or push a revert", r.Name)
		}
	}
	return nil
}

// undoTakesOthers is about a region before 0.5, which joins the changes that it gets together, and folds every finished
// one into the catch-all of its newest release.
func undoTakesOthers(ledger *assignment.Ledger, o *api.Rollout, state *regionapi.State) bool {
	has, scope := state.Release.Name, regionapi.Scope{Apps: assignment.RemainingApps(o)}
	if has <= o.Spec.Undo {
		return false
	}
	isOther := func(app string) bool { return !slices.Contains(scope.Apps, app) }
	othersChanged := slices.ContainsFunc(ledger.Rollouts, func(r *assignment.Rollout) bool {
		return o.Spec.Undo < r.Spec.Release && r.Spec.Release < has && slices.ContainsFunc(r.ChangedApps(), isOther)
	})
	return has > o.Spec.Release || slices.ContainsFunc(state.Rollouts, func(one regionapi.Rollout) bool {
		return scope.Covers(&one) && (slices.ContainsFunc(one.Apps, isOther) || (one.CatchAll && othersChanged))
	})
}
