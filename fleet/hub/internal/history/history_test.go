package history

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/rollout"
)

// rolloutOf returns a rollout of release 2 for some apps, or the catch-all.
func rolloutOf(named []string, apps ...string) *Rollout {
	r := &Rollout{Name: "r-000002", Number: 2, Spec: api.RolloutSpec{Release: "r-000002", Apps: apps}, Named: map[string]bool{}}
	for _, app := range named {
		r.Named[app] = true
	}
	r.Policy = PolicyOf(r.Spec, "")
	return r
}

func active(rollouts ...*Rollout) *History { return &History{Rollouts: rollouts, Active: rollouts} }

func is(a Assignment, release string, overrides map[string]string) bool {
	return a.Release == release && maps.Equal(a.Overrides, overrides)
}

// The rollouts of one release reach a site in any order, and an undo separates one of them again.
func TestApplyTo(t *testing.T) {
	named := []string{"pos", "till"}
	pos, till, rest := rolloutOf(named, "pos"), rolloutOf(named, "till"), rolloutOf(named)
	for _, order := range [][]*Rollout{{pos, till, rest}, {rest, pos, till}, {till, rest, pos}, {rest, till, pos}} {
		a := Assignment{Release: "r-000001", Overrides: map[string]string{"gone": "r-000000"}}
		for applied := 0; applied <= len(order); applied++ {
			for i, r := range order {
				if r.AssignedIn(a) != (i < applied) {
					t.Errorf("after %d steps, rollout %d of %v is assigned in %+v: %t", applied, i, r.Spec.Apps, a, r.AssignedIn(a))
				}
			}
			if applied < len(order) {
				a = order[applied].ApplyTo(a)
			}
		}
		if !is(a, "r-000002", nil) {
			t.Errorf("in the end: %+v", a)
		}
		undone := rolloutOf(named, "pos")
		undone.Spec.Undo = "r-000001"
		undone.Policy = PolicyOf(undone.Spec, "")
		if a = undone.ApplyTo(a); !is(a, "r-000002", map[string]string{"pos": "r-000001"}) || !undone.AssignedIn(a) {
			t.Errorf("undone: %+v", a)
		}
	}
	// A site with no assignment is in the first wave of one of them.
	a := pos.ApplyTo(Assignment{})
	if !is(a, "", map[string]string{"pos": "r-000002"}) {
		t.Errorf("a new site: %+v", a)
	}
	if a = rest.ApplyTo(a); !is(a, "r-000002", map[string]string{"till": ""}) {
		t.Errorf("then: %+v", a)
	}
}

func stored(number int64, state rollout.State, spec api.RolloutSpec, apps ...string) *Rollout {
	spec.Release, spec.Apps = ReleaseName(number), apps
	return &Rollout{Name: fmt.Sprint(spec.Release, apps), Number: number, Spec: spec, Policy: PolicyOf(spec, state), Status: rollout.Status{State: state}}
}

// A new site gets, for each app, the newest release that went to all sites.
func TestApproved(t *testing.T) {
	var plain api.RolloutSpec
	h := New(Arrange([]*Rollout{
		stored(5, rollout.Halted, plain, "pos"), stored(5, rollout.Running, plain),
		stored(4, rollout.Undone, api.RolloutSpec{Undo: "r-000002"}, "till"), stored(4, rollout.Done, plain),
		stored(3, rollout.Superseded, plain, "pos"), stored(3, rollout.Done, plain),
		stored(2, rollout.Done, plain),
	}), "")
	if a := h.Approved(); !is(a, "r-000004", map[string]string{"till": "r-000002"}) {
		t.Errorf("%+v", a)
	}
	h.Rollouts = slices.Delete(h.Rollouts, 2, 4) // pos did not get through in release 3
	if a := h.Approved(); !is(a, "r-000003", map[string]string{"pos": "r-000002"}) {
		t.Errorf("%+v", a)
	}
	h.Rollouts[3].Policy.Hold = true // after it was done
	if a := h.Approved(); a.Release != "r-000002" {
		t.Errorf("a new site gets %s, which is held", a.Release)
	}
}

// Undoing the fix of a halted app returns to the approved version, although the halted one is in the previous release.
func TestUndoOfAFix(t *testing.T) {
	var plain api.RolloutSpec
	fix := stored(3, rollout.Undone, api.RolloutSpec{Undo: "r-000002"})
	h := New(Arrange([]*Rollout{
		fix, stored(2, rollout.Halted, api.RolloutSpec{Hold: true}, "pos"), stored(2, rollout.Done, plain), stored(1, rollout.Done, plain),
	}), "")
	want := map[string]string{"pos": "r-000001"}
	if a := fix.ApplyTo(Assignment{Release: "r-000003"}); !is(a, "r-000002", want) || !fix.AssignedIn(a) || fix.AssignedIn(Assignment{Release: "r-000002"}) {
		t.Errorf("sites go to %+v", a)
	}
	if a := h.Approved(); !is(a, "r-000002", want) {
		t.Errorf("new sites get %+v", a)
	}
}

// Old rollouts expire, except those of the release that is still approved for an app.
func TestExpired(t *testing.T) {
	var plain api.RolloutSpec
	rollouts := []*Rollout{stored(1, rollout.Done, plain), stored(2, rollout.Done, plain)}
	for number := int64(3); number <= KeepReleases+3; number++ {
		rollouts = append(rollouts, stored(number, rollout.Superseded, api.RolloutSpec{Hold: true}, "pos"), stored(number, rollout.Done, plain))
	}
	var numbers []int64
	for _, r := range New(Arrange(rollouts), "").Expired() {
		numbers = append(numbers, r.Number)
	}
	if !slices.Equal(numbers, []int64{3, 3, 1}) {
		t.Errorf("rollouts of the releases %v expire", numbers)
	}
}

// Nothing updates the rollouts of an older release, so they must not go on showing sites as changing.
func TestSupersede(t *testing.T) {
	object := func(release string, state rollout.State, counts api.SiteCounts) *api.Rollout {
		return &api.Rollout{
			ObjectMeta: metav1.ObjectMeta{Name: release, Labels: map[string]string{LabelRelease: release}},
			Spec:       api.RolloutSpec{Release: release},
			Status:     api.RolloutStatus{State: string(state), Message: "as it was", Totals: counts, Waves: []api.WaveStatus{{SiteCounts: counts}}},
		}
	}
	busy := api.SiteCounts{Sites: 303, Healthy: 111, Changing: 192}
	objects := []*api.Rollout{
		object("r-000001", rollout.Done, api.SiteCounts{Sites: 303, Healthy: 303}), object("r-000002", rollout.Done, busy),
		object("r-000003", rollout.Running, busy), object("r-000004", rollout.Done, busy),
	}
	for pass, wantWrites := range []int{2, 0} {
		var rollouts []*Rollout
		for _, o := range objects {
			rollouts = append(rollouts, FromObject(o, nil))
		}
		changed := New(Arrange(rollouts), "").Supersede(time.Now())
		for _, r := range changed {
			objects[r.Number-1].Status = r.APIStatus()
		}
		if len(changed) != wantWrites {
			t.Errorf("pass %d changes %d rollouts", pass, len(changed))
		}
	}
	for i, want := range []string{
		"Done, 303 healthy, 0 changing: as it was",
		"Done, 111 healthy, 0 changing: r-000004 has taken over before 192 sites had settled",
		"Superseded, 111 healthy, 0 changing: r-000004 has taken over",
		"Done, 111 healthy, 192 changing: as it was",
	} {
		s := objects[i].Status
		if got := fmt.Sprintf("%s, %d healthy, %d changing: %s", s.State, s.Totals.Healthy, s.Waves[0].Changing, s.Message); got != want {
			t.Errorf("%s\nwant %s", got, want)
		}
	}
}
