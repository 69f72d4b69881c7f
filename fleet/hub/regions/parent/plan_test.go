package parent

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
)

const older, newer = "r-000001", "r-000002"

// world is a parent whose regions east and west run the older release, while the newer one has just been pushed.
type world struct {
	t          *testing.T
	objects    []*api.Rollout
	rollout    *api.Rollout // of the newer release
	regions    []region
	east, west *region
	plan       plan
}

func newWorld(t *testing.T) *world {
	var rollouts []*api.Rollout
	for _, name := range []string{older, newer} {
		o := &api.Rollout{Spec: api.RolloutSpec{Release: name}}
		o.Name, o.Labels = name, map[string]string{assignment.LabelRelease: name}
		change := assignment.FromObjects(rollouts).TakeOver(assignment.Change{}, []string{"till"})
		o.Annotations = map[string]string{assignment.AnnotationChange: change.Encode()}
		rollouts = append(rollouts, o)
		rollouts[0].Status.State = api.RolloutDone
	}
	w := &world{t: t, rollout: rollouts[1], objects: rollouts}
	for i, name := range []string{"east", "west"} {
		w.regions = append(w.regions, region{record: record{Name: name, Order: i + 1, Hub: regionapi.Hub{URL: "https://" + name}}, live: true})
		report(&w.regions[i], older, regionapi.Rollout{State: api.RolloutDone})
	}
	w.east, w.west = &w.regions[0], &w.regions[1]
	return w
}

func (w *world) all() releases {
	return releasesOf(w.objects, func(name string) string { return "commit " + name })
}

func report(r *region, release string, o regionapi.Rollout) {
	o.Name, o.Release, o.Apps = release, release, []string{"till"}
	r.State = regionapi.State{Release: regionapi.Release{Name: release, Commit: "commit " + release}, Rollouts: []regionapi.Rollout{o}}
}

// expect decides once, and checks the verdict and the release that west is told to fetch.
func (w *world) expect(state, message, westFetches string) {
	w.t.Helper()
	w.plan = decide(w.all(), w.regions, map[string]bool{newer: true})
	v, fetches := w.plan.verdicts[newer], orderFor(w.all(), w.west).Release.Name
	if v.state != state || !strings.Contains(v.message, message) || fetches != westFetches {
		w.t.Errorf("%s, %q, and west fetches %q; want %s, %q, %q", v.state, v.message, fetches, state, message, westFetches)
	}
}

func TestRegionsGoInOrder(t *testing.T) {
	w := newWorld(t)
	if decide(w.all(), w.regions, nil); orderFor(w.all(), w.east).Release.Name != "" {
		t.Error("east goes before the parent's own sites")
	}
	w.expect(api.RolloutRunning, "east fetches", "")
	report(w.east, newer, regionapi.Rollout{State: api.RolloutDone, Counts: api.SiteCounts{Sites: 1, Changing: 1}})
	w.expect(api.RolloutRunning, "east", "")
	report(w.east, newer, regionapi.Rollout{State: api.RolloutDone})
	w.expect(api.RolloutRunning, "west fetches", newer)
	w.east.live = false // which takes no turn back
	report(w.west, newer, regionapi.Rollout{State: api.RolloutDone})
	w.expect(api.RolloutDone, "", "")
}

func TestARegionThatCannotGoOnBlocksLaterOnesUntilPromoted(t *testing.T) {
	for message, block := range map[string]func(*region){
		"does not reach": func(r *region) { r.live = false },
		"refuses":        func(r *region) { r.State.Refused = newer },
		"has failed":     func(r *region) { report(r, newer, regionapi.Rollout{State: api.RolloutDone, FailedEverywhere: true}) },
	} {
		w := newWorld(t)
		block(w.east)
		w.expect(api.RolloutWaiting, message, "")
		w.rollout.Spec.Promote = 2
		w.expect(api.RolloutRunning, "west fetches", newer)
	}
}

func TestAHaltInARegionHoldsTheParent(t *testing.T) {
	w := newWorld(t)
	w.expect(api.RolloutRunning, "east fetches", "")
	report(w.east, newer, regionapi.Rollout{State: api.RolloutHalted, StoppedBy: regionapi.ByRegion})
	w.expect(api.RolloutWaiting, "east", "")
	if !strings.Contains(w.plan.holds[newer], "halted in region east") {
		t.Errorf("holds: %v", w.plan.holds)
	}
}

func TestAnOrderRepeatsAnUndo(t *testing.T) {
	w := newWorld(t)
	report(w.east, newer, regionapi.Rollout{State: api.RolloutDone})
	w.east.live, w.rollout.Spec.Undo = false, older
	w.expect(api.RolloutWaiting, "does not reach", "")
	stops := orderFor(w.all(), w.east).Steering["commit "+newer].Stops
	if len(stops) != 1 || stops[0].Kind != regionapi.Undo || stops[0].To.Commit != "commit "+older {
		t.Errorf("east's stops: %+v", stops)
	}
	if stops := orderFor(w.all(), w.west).Steering["commit "+older].Stops; len(stops) > 0 {
		t.Errorf("west, which never had the release, is stopped: %+v", stops)
	}
}

func TestALateHaltInARegionHaltsAFinishedRollout(t *testing.T) {
	w := newWorld(t)
	w.rollout.Status.State = api.RolloutDone
	report(w.east, newer, regionapi.Rollout{State: api.RolloutHalted, StoppedBy: regionapi.ByRegion})
	next := decide(w.all(), w.regions, nil)
	w.rollout.Spec.Hold, w.rollout.Spec.Reason = true, next.holds[newer]
	status := rollout.Status{State: rollout.Done}
	extend(w.all().Find(newer), &status, next.verdicts[newer], true)
	if status.State != rollout.Halted {
		t.Errorf("the rollout is %s: %s", status.State, status.Message)
	}
}

func TestOnlyAUserForgivesARegionsFailures(t *testing.T) {
	for user, holds := range map[string]int{"": 1, "ann": 0} {
		w := newWorld(t)
		w.rollout.Annotations[assignment.AnnotationSteeredBy] = user
		report(w.east, newer, regionapi.Rollout{State: api.RolloutHalted, StoppedBy: regionapi.ByParent, FailedApps: []string{"till"}})
		if got := decide(w.all(), w.regions, nil).holds; len(got) != holds {
			t.Errorf("resumed by %q: %v", user, got)
		}
	}
}

func TestAHoldFromBeforeTheUpgradeStaysInARegionThatIsBehind(t *testing.T) {
	w := newWorld(t)
	held := w.objects[0]
	held.Annotations, held.Spec.Hold, held.Status.State = nil, true, api.RolloutSuperseded
	stops := orderFor(w.all(), w.west).Steering["commit "+older].Stops
	if len(stops) != 1 || stops[0].Kind != regionapi.Hold || !stops[0].Covers(&w.west.State.Rollouts[0]) {
		t.Errorf("west's stops: %+v", stops)
	}
}
