package assignment

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
)

func TestTheExampleOfThePackageComment(t *testing.T) {
	l := New(nil, "")
	push := func(number int64, main []string, posState rollout.State) {
		before, change := l, Change{Follows: l.Newest()}
		all := append(l.Rollouts, stored(number, rollout.Done, api.RolloutSpec{}))
		all[len(all)-1].Change = before.TakeOver(change, main)
		if posState != "" {
			pos := stored(number, posState, api.RolloutSpec{}, "pos")
			pos.Change = before.TakeOver(change, []string{"pos"})
			all = append(all, pos)
		}
		l = New(Arrange(all), "")
	}
	push(1, []string{"menu"}, rollout.Done)
	push(2, nil, rollout.Running)
	push(3, []string{"menu"}, "")

	menu, pos := l.CurrentRollout("menu"), l.CurrentRollout("pos")
	if menu.Name != "r-000003" || !menu.namesRelease || pos.Name != "r-000002-pos" || pos.UndoTarget != "r-000001" {
		t.Errorf("the current rollouts are %+v and %+v", menu, pos)
	}
	if l.spans["pos"] != (span{"r-000002", "r-000003"}) || l.floor != "r-000001" {
		t.Errorf("the layout is %+v", l.layout)
	}
	approved := l.Approved()
	if !is(approved, "r-000003", map[string]string{"pos": "r-000001"}) {
		t.Errorf("a new site gets %+v", approved)
	}
	if got := pos.ApplyTo(approved); !is(got, "r-000003", nil) {
		t.Errorf("a site in the first wave gets %+v", got)
	}
}
