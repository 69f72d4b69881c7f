package draft

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/render"
)

// rolloutOf returns a rollout of release 2 for some apps, or the catch-all.
func rolloutOf(named []string, apps ...string) *history.Rollout {
	r := &history.Rollout{Name: "r-000002", Number: 2, Spec: api.RolloutSpec{Release: "r-000002", Apps: apps}, Named: map[string]bool{}}
	for _, app := range named {
		r.Named[app] = true
	}
	r.Policy = history.PolicyOf(r.Spec, "")
	return r
}

func stops(past []*history.Rollout, next history.Bundles, bundlesAt func(string) (history.Bundles, error), fails func(string, []string) bool, values valueComparer) (map[string]*history.Rollout, error) {
	return (&stopSearch{next: next, bundlesAt: bundlesAt, failsSomewhere: fails, compareValues: values}).run(past)
}

// Stopped content stays stopped, whatever else is released.
func TestStops(t *testing.T) {
	releases := map[string]history.Bundles{
		"r-000001": {"pos": {"1"}, "menu": {"m1"}, "base": {"b"}},
		"r-000002": {"pos": {"2", "2s"}, "menu": {"m2"}, "base": {"b"}},
		"r-000003": {"pos": {"3"}, "menu": {"m2"}, "base": {"b"}},
	}
	past := func(number int64, by string, change func(*api.RolloutSpec), apps ...string) *history.Rollout {
		r := &history.Rollout{Name: history.ReleaseName(number), Number: number, Spec: api.RolloutSpec{Release: history.ReleaseName(number), Apps: apps}, Previous: "r-000001", SteeredBy: by, Named: map[string]bool{}}
		if change != nil {
			change(&r.Spec)
		}
		r.Policy, r.InheritsStop = history.PolicyOf(r.Spec, ""), r.Spec.Reason == "inherited"
		return r
	}
	hold := func(s *api.RolloutSpec) { s.Hold = true }
	undo := func(s *api.RolloutSpec) { s.Undo = "r-000001" }
	stays := func(s *api.RolloutSpec) {
		s.Hold, s.Reason = true, "inherited"
	}
	first := past(1, "", nil)
	first.Previous = ""
	same := releases["r-000002"]
	const otherValues = " other values"
	for _, row := range []struct {
		name   string
		past   []*history.Rollout // after the first
		now    history.Bundles
		failed string
		want   string
	}{
		{"nothing is stopped", []*history.Rollout{past(2, "", nil)}, same, "", "map[]"},
		{"all sites get other values with it", []*history.Rollout{past(2, "", hold)}, history.Bundles{"pos": {"2", "2s"}, "menu": {"m2"}}, "2 other values", "map[]"},
		{"halted: the app that failed", []*history.Rollout{past(2, "", hold)}, same, "2s", "map[pos:r-000002]"},
		{"halted, and no site says why any more", []*history.Rollout{past(2, "", hold)}, same, "", "map[menu:r-000002 pos:r-000002]"},
		{"a fix lets the others go too", []*history.Rollout{past(2, "", hold)}, history.Bundles{"pos": {"4"}, "menu": {"m2"}, "base": {"b"}}, "2", "map[]"},
		{"for fewer sites it is the same", []*history.Rollout{past(2, "", hold)}, history.Bundles{"pos": {"2"}}, "2", "map[pos:r-000002]"},
		{"a person undid all of it", []*history.Rollout{past(2, "boss", undo)}, same, "2", "map[menu:r-000002 pos:r-000002]"},
		{"the bad one comes back after a fix", []*history.Rollout{past(3, "", nil, "pos"), past(2, "", hold)}, same, "2", "map[pos:r-000002]"},
		{"begun held with a later release", []*history.Rollout{past(4, "", hold, "pos"), past(2, "", hold)}, same, "2", "map[pos:r-000004]"},
		{"what a person held stays so with each release", []*history.Rollout{past(4, "", stays, "pos", "menu"), past(2, "boss", hold)}, same, "2", "map[menu:r-000004 pos:r-000004]"},
		{"a person has resumed it since", []*history.Rollout{past(4, "boss", nil, "pos"), past(2, "", hold)}, same, "2", "map[]"},
	} {
		t.Run(row.name, func(t *testing.T) {
			releases["r-000004"] = same
			got, err := stops(append(row.past, first), row.now, func(release string) (history.Bundles, error) { return releases[release], nil }, func(_ string, digests []string) bool {
				return slices.Contains(digests, strings.TrimSuffix(row.failed, otherValues))
			}, func(_ *history.Rollout, _, app string, same, _ bool) (brought, again bool, err error) {
				return same, same && (app != "pos" || !strings.HasSuffix(row.failed, otherValues)), nil
			})
			names := map[string]string{}
			for app, r := range got {
				names[app] = r.Name
			}
			if err != nil || fmt.Sprint(names) != row.want {
				t.Errorf("%v, %v, want %s", names, err, row.want)
			}
		})
	}
}

// Values are stopped like bundles, although the bundles stay the same.
func TestStopsOfValues(t *testing.T) {
	same := history.Bundles{"pos": {"1"}, "menu": {"m"}}
	roll := func(number int64, by string, hold bool, brought ...string) *history.Rollout {
		r := rolloutOf(nil)
		r.Name, r.Number, r.Previous, r.SteeredBy, r.Spec = history.ReleaseName(number), number, "r-000001", by, api.RolloutSpec{Release: history.ReleaseName(number), Hold: hold}
		r.Policy, r.Changed = history.PolicyOf(r.Spec, ""), map[string]bool{}
		for _, app := range brought {
			r.Changed[app] = true
		}
		return r
	}
	for _, row := range []struct {
		name  string
		past  []*history.Rollout
		again string // from these releases
		want  string
	}{
		{"a person holds them", []*history.Rollout{roll(2, "boss", true, "pos", "menu")}, "r-000002", "map[menu:r-000002 pos:r-000002]"},
		{"halted: the app that failed", []*history.Rollout{roll(2, "", true, "pos", "menu")}, "r-000002", "map[pos:r-000002]"},
		{"other ones since", []*history.Rollout{roll(2, "boss", true, "pos")}, "", "map[]"},
		{"resumed since", []*history.Rollout{roll(3, "boss", false, "pos"), roll(2, "boss", true, "pos")}, "r-000002 r-000003", "map[]"},
		{"others went to all since, and the bad ones are back", []*history.Rollout{roll(3, "boss", false, "pos"), roll(2, "boss", true, "pos")}, "r-000002", "map[pos:r-000002]"},
		{"something else was held", []*history.Rollout{roll(2, "boss", true, "menu")}, "r-000002", "map[menu:r-000002]"},
	} {
		got, err := stops(row.past, same, func(string) (history.Bundles, error) { return same, nil }, func(app string, _ []string) bool { return app == "pos" },
			func(r *history.Rollout, _, app string, _, _ bool) (brought, again bool, err error) {
				return r.Changed[app], r.Changed[app] && strings.Contains(row.again, r.Name), nil
			})
		names := map[string]string{}
		for app, r := range got {
			names[app] = r.Name
		}
		if err != nil || fmt.Sprint(names) != row.want {
			t.Errorf("%s: %v, %v, want %s", row.name, names, err, row.want)
		}
	}
}

// Each push while values are held adds a rollout that starts held. Comparing one needs a rendering of the fleet, so
// only two of them are compared.
func TestStopsOfValuesThatAreHeldForLong(t *testing.T) {
	same := history.Bundles{"pos": {"1"}, "menu": {"m"}}
	first := rolloutOf(nil)
	first.Previous, first.SteeredBy, first.Spec = "r-000001", "boss", api.RolloutSpec{Release: "r-000002", Hold: true}
	past := []*history.Rollout{first}
	for number := int64(3); number < 100; number++ {
		r := rolloutOf(nil, "pos")
		r.Name, r.Number, r.Previous, r.SteeredBy = history.ReleaseName(number)+"-pos", number, "r-000001", ""
		r.Spec = api.RolloutSpec{Release: history.ReleaseName(number), Apps: []string{"pos"}, Hold: true, Reason: whyStopped(first)}
		r.InheritsStop = true
		past = append([]*history.Rollout{r}, past...)
	}
	for _, r := range past {
		r.Policy, r.Changed = history.PolicyOf(r.Spec, ""), map[string]bool{"pos": true}
	}
	for again, want := range map[bool]int{true: 1, false: 2} {
		compared := 0
		got, err := stops(past, same, func(string) (history.Bundles, error) { return same, nil }, func(string, []string) bool { return false },
			func(r *history.Rollout, _, app string, _, known bool) (bool, bool, error) {
				if r.Changed[app] && !known {
					compared++
				}
				return r.Changed[app], r.Changed[app] && again && !known, nil
			})
		if err != nil || compared != want || again != (got["pos"] == past[0]) || len(got) > 1 {
			t.Errorf("again %t: compared %d times, not %d: %v, %v", again, compared, want, got, err)
		}
	}
}

// If an earlier release cannot be rendered at the moment, its stopped content is not mistaken for something new.
func TestStoppedValuesOfAnAppThatIsMissing(t *testing.T) {
	is := func(lanes int64) *render.Result {
		return &render.Result{Sites: map[string][]render.AppAt{"a": {{App: "pos", Digest: "1", Variables: map[string]any{"lanes": lanes}}}}}
	}
	missing := &render.Result{Sites: map[string][]render.AppAt{"a": {{App: "pos"}}}, Missing: map[string]string{"pos": "nobody answers"}}
	for _, row := range []struct {
		name           string
		now, was, then *render.Result
		again, fails   bool
	}{
		{"the same again", is(2), is(1), is(2), true, false},
		{"a fix", is(3), is(1), is(2), false, false},
		{"back to what was approved", is(1), is(1), is(2), false, false},
		{"what was stopped is not known now", is(2), is(1), missing, false, true},
		{"nor what was before", is(2), missing, is(2), false, true},
	} {
		if again, err := getsAgain("pos", []string{"a"}, row.now, row.was, row.then); again != row.again || row.fails != (err != nil) {
			t.Errorf("%s: %t, %v", row.name, again, err)
		}
	}
}

// An inherited stop is recorded in an annotation. Rollouts stored by an older hub have only the ending of their reason.
func TestInheritedStopIsRecorded(t *testing.T) {
	held := rolloutOf(nil)
	held.Policy.Hold, held.SteeredBy = true, "ann"
	const oldReason = "this content was held by ann in r-000002; push a fix, or resume it"
	for _, row := range []struct {
		name   string
		change func(*api.Rollout)
		want   bool
	}{
		{"as created", func(*api.Rollout) {}, true},
		{"with another wording", func(o *api.Rollout) { o.Spec.Reason = "anything" }, true},
		{"created by an older hub", func(o *api.Rollout) { o.Annotations, o.Spec.Reason = nil, oldReason }, true},
		{"steered since", func(o *api.Rollout) { o.Generation = 2 }, false},
		{"a user typed the old ending", func(o *api.Rollout) { o.Annotations, o.Spec.Reason, o.Generation = nil, oldReason, 2 }, false},
	} {
		object := (&Draft{Apps: []string{"pos"}, Inherits: Stopped, From: held}).Object("r-000003")
		object.Generation = 1
		row.change(object)
		if got := history.FromObject(object, nil).InheritsStop; got != row.want {
			t.Errorf("%s: %t", row.name, got)
		}
	}
}
