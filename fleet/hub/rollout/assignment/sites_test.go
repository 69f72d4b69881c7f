package assignment

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

func TestVerdicts(t *testing.T) {
	d := func(s string) wire.Digest { return wire.DigestOf([]byte(s)) }
	two := []sites.ToldApp{{App: "pos", Bundle: d("2")}, {App: "base", Bundle: d("b")}}
	state := func(app, bundle, wanted string, st wire.State) sites.AppState {
		return sites.AppState{App: app, Bundle: d(bundle), Wanted: d(wanted), State: st}
	}
	base := state("base", "b", "b", wire.StateHealthy)
	for _, row := range []struct {
		name   string
		site   sites.Seat
		states []sites.AppState
		want   rollout.Verdict
	}{
		{"all is well", sites.Seat{}, []sites.AppState{state("pos", "2", "2", wire.StateHealthy), base}, rollout.Healthy},
		{"held by a guard is applied", sites.Seat{}, []sites.AppState{state("pos", "2", "2", wire.StateHeld), base}, rollout.Healthy},
		{"it speaks of the release before", sites.Seat{}, []sites.AppState{state("pos", "1", "1", wire.StateHealthy), base}, rollout.Changing},
		{"it said nothing yet", sites.Seat{}, []sites.AppState{base}, rollout.Changing},
		{"it has not heard of it", sites.Seat{Generation: 3, Accepted: 2}, []sites.AppState{state("pos", "2", "2", wire.StateHealthy), base}, rollout.Changing},
		{"it went back from the same with other values", sites.Seat{Generation: 3, Accepted: 2}, []sites.AppState{state("pos", "1", "2", wire.StateRolledBack), base}, rollout.Changing},
		{"it went back", sites.Seat{}, []sites.AppState{state("pos", "1", "2", wire.StateRolledBack), base}, rollout.RolledBack},
		{"it went back from another one", sites.Seat{}, []sites.AppState{state("pos", "0", "1", wire.StateRolledBack), base}, rollout.Changing},
		{"it is unhealthy", sites.Seat{}, []sites.AppState{state("pos", "2", "2", wire.StateDegraded), base}, rollout.Failed},
		{"it cannot apply it", sites.Seat{}, []sites.AppState{state("pos", "1", "2", wire.StateFailed), base}, rollout.Failing},
		{"an app that does not change is unhealthy", sites.Seat{}, []sites.AppState{state("pos", "2", "2", wire.StateHealthy), state("base", "b", "b", wire.StateDegraded)}, rollout.Healthy},
		{"an app that is to go is still there", sites.Seat{}, []sites.AppState{state("pos", "2", "2", wire.StateHealthy), base, state("gone", "g", "g", wire.StateHealthy)}, rollout.Changing},
	} {
		t.Run(row.name, func(t *testing.T) {
			r := rolloutOf(nil)
			r.Spec.Apps, r.Changed = nil, map[string]bool{"pos": true, "gone": true}
			row.site.Release, row.site.Apps, row.site.States = "r-000002", two, row.states
			if got := r.Verdict(&row.site); got != row.want {
				t.Errorf("verdict %d, want %d", got, row.want)
			}
		})
	}
}

// A site that reports an assigned app as starting is given more time. A report about an older bundle does not count.
func TestStarting(t *testing.T) {
	d := func(s string) wire.Digest { return wire.DigestOf([]byte(s)) }
	r := rolloutOf(nil)
	r.Spec.Apps, r.Changed = nil, map[string]bool{"pos": true}
	for _, row := range []struct {
		state sites.AppState
		want  bool
	}{
		{sites.AppState{App: "pos", Bundle: d("1"), Wanted: d("2"), State: wire.StateProgressing}, true},
		{sites.AppState{App: "pos", Bundle: d("1"), Wanted: d("2"), State: wire.StateWaiting}, true},
		{sites.AppState{App: "pos", Bundle: d("1"), Wanted: d("1"), State: wire.StateProgressing}, false},
		{sites.AppState{App: "pos", Bundle: d("1"), Wanted: d("2"), State: wire.StateFailed}, false},
		{sites.AppState{App: "base", Bundle: d("b"), Wanted: d("b"), State: wire.StateProgressing}, false},
	} {
		site := &sites.Seat{Release: "r-000002", Apps: []sites.ToldApp{{App: "pos", Bundle: d("2")}, {App: "base", Bundle: d("b")}}, States: []sites.AppState{row.state}}
		if got := active(r).Observe(site).rollouts[0].starting; got != row.want {
			t.Errorf("%+v: %t", row.state, got)
		}
	}
}

// A failure that a site had before the rollout does not count against it. A new failure does.
func TestKnownFailure(t *testing.T) {
	r := rolloutOf(nil)
	r.Changed, r.KnownFailures = map[string]bool{"menu": true, "pos": true}, map[string][]string{"a": {"pos"}}
	site := &sites.Seat{
		Site: "a", Release: "r-000002", Apps: []sites.ToldApp{{App: "menu", Bundle: "m2"}, {App: "pos", Bundle: "p2"}},
		States: []sites.AppState{
			{App: "menu", Bundle: "m2", Wanted: "m2", State: wire.StateHealthy},
			{App: "pos", Bundle: "p1", Wanted: "p2", State: wire.StateRolledBack},
		},
	}
	if v := r.Verdict(site); v != rollout.Healthy {
		t.Errorf("the old failure counts: %d", v)
	}
	site.States[0].State = wire.StateRolledBack
	if v := r.Verdict(site); v != rollout.RolledBack {
		t.Errorf("the new failure does not count: %d", v)
	}
}

// Before 0.5, every push gave a rollout a new name. A site that went offline under an old name still counts as assigned.
func TestOfflineSiteOfAConvertedRollout(t *testing.T) {
	r := rolloutOf(nil)
	r.Name, r.Spec.Release, r.Change.Converted = "r-000003", "r-000003", &Conversion{At: "r-000003", Names: []string{"r-000002"}}
	l := active(r)
	s := &sites.Seat{Site: "canary", Phase: api.PhaseAway, Release: "r-000002", Given: sites.Times{"r-000002": 7, "r-000001": 5}}
	if p := l.Observe(s).rollouts[0]; !p.assigned || p.givenAt.Unix() != 7 {
		t.Errorf("away: %+v", p)
	}
	if given := l.given(s, time.Unix(9, 0)); !maps.Equal(given, sites.Times{"r-000003": 7}) {
		t.Errorf("given: %v", given)
	}
}

// Hourly pushes of other apps must not keep a silent site from ever reaching its deadline.
func TestOtherPushesDoNotExtendTheDeadline(t *testing.T) {
	r, now := rolloutOf(nil), time.Now()
	r.SetMembers(Membership{Members: []string{"oslo"}, Waves: []int{1}, Changed: []string{"pos"}})
	l := active(r)
	s := &sites.Seat{
		Site: "oslo", Phase: api.PhaseConnected, Release: "r-000002", ToldAt: now, Given: sites.Times{r.Name: now.Add(-3 * time.Hour).Unix()},
		Apps: []sites.ToldApp{{App: "pos", Bundle: "2"}}, States: []sites.AppState{{App: "pos", Wanted: "2", State: wire.StateProgressing}},
	}
	if got := (Sites{"oslo": l.Observe(s)}).Decide(l, 0, now).Status; got.Failures != 1 {
		t.Errorf("%+v", got.Totals)
	}
}

// A site whose first app came from a rollout of its own still gets the others from the catch-all.
func TestFirstAppsOfASite(t *testing.T) {
	l := active(rolloutOf([]string{"pos"}))
	all := Sites{
		"canary": l.Observe(&sites.Seat{Phase: api.PhaseConnected, Apart: map[string]string{"pos": "r-000002"}}),
		"new":    l.Observe(&sites.Seat{Phase: api.PhaseConnected}), // gets the approved release instead
	}
	if step := all.Decide(l, 0, time.Now()); !slices.Equal(step.Assign, []string{"canary"}) {
		t.Errorf("assigned: %v", step.Assign)
	}
}

// After a restore, a site may run something that the hub has forgotten. That is not a failure and is not reverted.
func TestSitesAheadOfARestoredHub(t *testing.T) {
	r := rolloutOf(nil)
	r.Spec.Halt.Failures = 1
	r.Policy, r.Wave, r.Members = PolicyOf(r.Spec, ""), map[string]int{"canary": 0}, []string{"canary"}
	l := active(r)
	for accepted, want := range map[int64]rollout.State{4: rollout.Halted, 5: rollout.Halted, 6: rollout.Done} {
		all := Sites{"canary": l.Observe(&sites.Seat{
			Site: "canary", Phase: api.PhaseConnected, Release: "r-000002", Generation: 5, Accepted: accepted, ToldAt: time.Now().Add(-24 * time.Hour),
			Apps:   []sites.ToldApp{{App: "pos", Bundle: "2"}},
			States: []sites.AppState{{App: "pos", Bundle: "3", Wanted: "3", State: wire.StateHealthy}},
		})}
		if step := all.Decide(l, 0, time.Now()); step.Status.State != want || (len(step.Revert) > 0) != (accepted < 5) {
			t.Errorf("the site has accepted %d: %s, reverts %v", accepted, step.Status.State, step.Revert)
		}
	}
}

// Nothing is known of a site that has been offline since a restore, so its wave does not pass.
func TestSitesThatAreAwaySinceARestore(t *testing.T) {
	r := rolloutOf(nil)
	r.Spec.Waves = []api.Wave{{Name: "canary"}, {Name: "rest"}}
	r.Policy, r.Wave, r.Members = PolicyOf(r.Spec, ""), map[string]int{"canary": 0, "next": 1}, []string{"canary", "next"}
	l, began := active(r), time.Now().Add(-24*time.Hour)
	all := Sites{
		"canary": l.Observe(&sites.Seat{
			Phase: api.PhaseAway, Since: time.Now().Add(-time.Hour), Release: "r-000002", Generation: 5, Accepted: 6, ToldAt: began,
			Given: sites.Times{r.Name: began.Unix()},
		}),
		"next": l.Observe(&sites.Seat{Phase: api.PhaseConnected, Since: began, Release: "r-000001", Generation: 5, Accepted: 5, ToldAt: began}),
	}
	if step := all.Decide(l, 0, time.Now()); step.Status.State != rollout.Waiting || len(step.Assign) > 0 {
		t.Errorf("%s: %s", step.Status.State, step.Status.Message)
	}
}

// Sites without an app do not count as healthy with it, or they would dilute its failures.
func TestSitesWithoutTheApp(t *testing.T) {
	pos := rolloutOf([]string{"pos"}, "pos")
	pos.Members, pos.Wave = []string{"left"}, map[string]int{"left": 0} // the app is removed there
	all := Sites{}
	for name, site := range map[string]*sites.Seat{
		"shop":   {Release: "r-000002", Apps: []sites.ToldApp{{App: "pos"}}},
		"office": {Release: "r-000002", Apps: []sites.ToldApp{{App: "menu"}}},
		"new":    {Release: "r-000001"}, // its assignment will show whether it gets the app
		"left":   {Release: "r-000002"},
	} {
		all[name] = active(pos).Observe(site)
	}
	if names, _, _ := all.planInput(pos, 0, time.Time{}, &planBuffers{}); !slices.Equal(names, []string{"left", "new", "shop"}) {
		t.Errorf("the planner sees %v", names)
	}
}

// One decision, without reads and writes, must take less than a second for 100,000 sites.
func BenchmarkDecision(b *testing.B) {
	for _, n := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			r, all := rolloutOf(nil), Sites{}
			r.Spec = api.RolloutSpec{Release: "r-000002", Waves: []api.Wave{{Count: n / 10}, {}}, Halt: api.HaltRule{FailedPercent: 10}, AtOnce: 1000}
			r.Policy, r.Wave = PolicyOf(r.Spec, ""), map[string]int{}
			for i := range n {
				name := fmt.Sprintf("store-%06d", i)
				all[name] = &Site{
					standing: standing{eligible: true}, presence: presence{reachable: i%10 > 0},
					rollouts: []*progress{{assigned: i < n/3, verdict: rollout.Verdict(i % 2)}},
				}
				r.Members, r.Wave[name] = append(r.Members, name), min(i/(n/10), 1)
			}
			b.ReportAllocs()
			for b.Loop() {
				all.Decide(active(r), 0, time.Now())
			}
		})
	}
}

// A rollout of an app that targets 4 of 304 sites is about 4 sites, before and after it is done. The others are still
// assigned the release.
func TestUnaffectedSitesAreNotCounted(t *testing.T) {
	for _, apps := range [][]string{{"pos"}, nil} {
		r := rolloutOf(apps, apps...)
		r.Spec.AtOnce = 100
		r.Policy = PolicyOf(r.Spec, "")
		r.SetMembers(Membership{Members: []string{"0", "1", "2", "3"}, Waves: []int{4}, Changed: []string{"pos"}})
		l, all, now := active(r), Sites{}, time.Now()
		for i := range 304 {
			all[fmt.Sprint(i)] = l.Observe(&sites.Seat{Phase: api.PhaseConnected, Release: "r-000001"})
		}
		if step := all.Decide(l, 0, now); step.Status.Totals != (rollout.Counts{Sites: 4, Waiting: 4}) {
			t.Errorf("apps %v, at the start: %+v", apps, step.Status.Totals)
		}
		updated := &sites.Seat{Phase: api.PhaseConnected, Release: "r-000002", Given: sites.Times{r.Name: now.Unix()}, Apps: []sites.ToldApp{{App: "pos"}},
			States: []sites.AppState{{App: "pos", State: wire.StateHealthy}}}
		for _, name := range append(r.Members, "joined later") {
			all[name] = l.Observe(updated)
		}
		step := all.Decide(l, 0, now)
		if want := "given to all sites: 5 healthy, 0 changing, 0 failed, 0 offline"; step.Status.Message != want || len(step.Assign) != 100 {
			t.Errorf("apps %v, done: %s; %d sites are assigned next", apps, step.Status.Message, len(step.Assign))
		}
	}
}
