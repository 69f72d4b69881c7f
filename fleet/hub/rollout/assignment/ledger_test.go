package assignment

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
)

// rolloutOf returns a rollout of release 2 for some apps, or the main one, in a ledger of its own.
func rolloutOf(named []string, apps ...string) *Rollout {
	r := stored(2, "", api.RolloutSpec{}, apps...)
	if apps == nil {
		apps = slices.DeleteFunc([]string{"gone", "menu", "pos", "scales"}, func(app string) bool { return slices.Contains(named, app) })
	}
	r.Change = New([]*Rollout{stored(1, rollout.Done, api.RolloutSpec{})}, "").TakeOver(Change{}, apps)
	active(r)
	return r
}

func active(rollouts ...*Rollout) *Ledger { return New(rollouts, "") }

// pushed returns the ledger of rollouts that were made one after the other. A main rollout has pos and till, unless
// another rollout of its release does.
func pushed(preRollout string, rollouts ...*Rollout) *Ledger {
	rollouts = Arrange(rollouts)
	for i, r := range slices.Backward(rollouts) {
		apps := r.Spec.Apps
		if r.IsMain() {
			apps = slices.DeleteFunc([]string{"pos", "till"}, func(app string) bool {
				return slices.ContainsFunc(rollouts, func(o *Rollout) bool { return o.Number == r.Number && slices.Contains(o.Spec.Apps, app) })
			})
		}
		before := New(slices.DeleteFunc(slices.Clone(rollouts[i+1:]), func(o *Rollout) bool { return o.Number == r.Number }), preRollout)
		r.Change = before.TakeOver(Change{Follows: before.Newest()}, apps)
	}
	return New(rollouts, preRollout)
}

// upgraded returns the ledger of rollouts that a hub before 0.5 made. The newest catch-all has changed menu.
func upgraded(rollouts ...*Rollout) *Ledger {
	l := New(Arrange(rollouts), "")
	for _, r := range l.Unconverted() {
		r.Change = l.Convert(r, Membership{Changed: []string{"menu"}}, []string{"menu", "pos", "till"}, false)
	}
	return New(l.Rollouts, "")
}

func is(a Assignment, release string, overrides map[string]string) bool {
	return a.Release == release && maps.Equal(a.Overrides, overrides)
}

// The rollouts of one release reach a site in any order, and an undo separates one of them again.
func TestApplyTo(t *testing.T) {
	named := []string{"pos", "till"}
	pos, till, rest := rolloutOf(named, "pos"), rolloutOf(named, "till"), rolloutOf(named)
	active(pos, till, rest)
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
		active(undone)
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
	return &Rollout{Name: strings.Join(append([]string{spec.Release}, apps...), "-"), Number: number, Spec: spec, Policy: PolicyOf(spec, state), Status: rollout.Status{State: state}}
}

// A new site gets, for each app, the newest release that went to all sites.
func TestApproved(t *testing.T) {
	var plain api.RolloutSpec
	l := pushed("",
		stored(5, rollout.Halted, plain, "pos"), stored(5, rollout.Running, plain),
		stored(4, rollout.Undone, api.RolloutSpec{Undo: "r-000002"}, "till"), stored(4, rollout.Done, plain),
		stored(3, rollout.Superseded, plain, "pos"), stored(3, rollout.Done, plain),
		stored(2, rollout.Done, plain),
	)
	if a := l.Approved(); !is(a, "r-000004", map[string]string{"till": "r-000002"}) {
		t.Errorf("%+v", a)
	}
	l = pushed("", l.Rollouts[4:]...) // pos did not get through in release 3
	if a := l.Approved(); !is(a, "r-000003", map[string]string{"pos": "r-000002"}) {
		t.Errorf("%+v", a)
	}
	l.Rollouts[1].Policy.Hold = true // after it was done
	if a := l.Approved(); !is(a, "r-000002", nil) {
		t.Errorf("a new site gets %+v, which is held", a)
	}
}

// Undoing the fix of a halted app returns to the approved version, although the halted one is in the previous release.
func TestUndoOfAFix(t *testing.T) {
	var plain api.RolloutSpec
	for name, build := range map[string]func(...*Rollout) *Ledger{
		"pushed": func(all ...*Rollout) *Ledger { return pushed("", all...) }, "upgraded": upgraded,
	} {
		fix := stored(3, rollout.Undone, api.RolloutSpec{Undo: "r-000002"})
		l := build(fix, stored(2, rollout.Halted, api.RolloutSpec{Hold: true}, "pos"), stored(2, rollout.Done, plain), stored(1, rollout.Done, plain))
		for _, a := range []Assignment{fix.ApplyTo(Assignment{Release: "r-000003"}), l.Approved()} {
			if a.ReleaseOf("pos") != "r-000001" || a.ReleaseOf("till") != "r-000002" || !fix.AssignedIn(a) {
				t.Errorf("%s: sites get %+v", name, a)
			}
		}
		if fix.AssignedIn(Assignment{Release: "r-000002"}) {
			t.Errorf("%s: the halted version counts as undone", name)
		}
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
	for _, r := range pushed("", rollouts...).Expired() {
		numbers = append(numbers, r.Number)
	}
	if !slices.Equal(numbers, []int64{1, 3, 3}) {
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
		changed := upgraded(rollouts...).Supersede(time.Now())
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

func TestATeamsFinishedRolloutIsConverted(t *testing.T) {
	var plain api.RolloutSpec
	first, last, main := stored(2, rollout.Done, plain, "pos"), stored(3, rollout.Done, plain, "pos"), stored(4, rollout.Done, plain)
	first.Team, last.Team, main.teamApps = "pos", "pos", []string{"pos"}
	l := upgraded(first, stored(2, rollout.Done, plain), last, stored(3, rollout.Done, plain), main)
	if l.CurrentRollout("pos") != last || last.UndoTarget != "r-000002" || !last.AssignedIn(Assignment{Release: "r-000004"}) {
		t.Errorf("the current rollout is %+v", l.CurrentRollout("pos"))
	}
}
