package assignment

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// The exemption came after the push, so one rollout has both a frozen and an exempt app.
func TestRolloutWithFrozenAndExemptApps(t *testing.T) {
	l := nightly(stored(2, rollout.Running, api.RolloutSpec{}))
	l.Windows = schedule.NewSet([]api.Window{{Spec: api.WindowSpec{Kind: api.KindFreeze, ExceptApps: []string{"prices"}}}})
	r, s := l.Rollouts[0], stagedSite(2, "")
	r.Apps, r.Changed = []string{"pos", "prices"}, nil
	s.Terms, s.States[0].Wait = l.Terms(s), wire.WaitFreeze
	s.States = append(s.States, sites.AppState{App: "prices", State: wire.StatePending})
	for wait, want := range map[wire.WaitReason]bool{wire.WaitQueued: true, wire.WaitDependency: false, "": false} {
		s.States[1].Wait = wait
		if got := l.scheduleIn(r, s, l.ScheduleOf(s)).Open(time.Unix(0, 0)); got != want {
			t.Errorf("prices wait for %q: the site can have a turn: %v", wait, got)
		}
	}
	s.States[1].Wait = wire.WaitDependency
	if r.whileTold(s).queue {
		t.Error("the site is queued again, and would get turns without end")
	}
}
