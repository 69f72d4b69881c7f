package draft

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/render"
)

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
	held := &assignment.Rollout{Name: "r-000002"}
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
		object := (&Draft{Apps: []string{"pos"}, kin: kin{Repeats: held}, change: &assignment.Change{}}).Object("r-000003")
		object.Generation = 1
		row.change(object)
		if got := assignment.FromObject(object, nil).Repeats; got != row.want {
			t.Errorf("%s: %t", row.name, got)
		}
	}
}
