package assignment

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
)

// done returns a finished rollout whose members went through some counts, beside sites that it changed nothing for.
func done(number int64, apps []string, steps ...rollout.Counts) *Rollout {
	r := stored(number, rollout.Done, api.RolloutSpec{}, apps...)
	for _, members := range steps {
		r.Record(Step{Status: rollout.Status{
			State: rollout.Done, Waves: []rollout.WaveState{{Counts: members}}, Totals: members,
			Unaffected: rollout.Counts{Healthy: 7}, Failures: members.Failed + members.RolledBack,
		}})
	}
	return r
}

func TestUndoTarget(t *testing.T) {
	healthy, rolledBack, degraded := rollout.Counts{Healthy: 2}, rollout.Counts{RolledBack: 2}, rollout.Counts{Failed: 2}
	till := []string{"till"}
	for _, row := range []struct {
		name         string
		earlier      []*Rollout // after release 1, which was healthy
		apps         []string   // of the rollout to undo
		target, note string
	}{
		{name: "healthy", earlier: []*Rollout{done(2, nil, healthy)}, target: "r-000002"},
		{name: "healthy at one site", earlier: []*Rollout{done(2, nil, rollout.Counts{Healthy: 1, RolledBack: 5})}, target: "r-000002"},
		{name: "still staged", earlier: []*Rollout{done(2, nil, rollout.Counts{Staged: 2})}, target: "r-000002"},
		{name: "degraded later", earlier: []*Rollout{done(2, nil, healthy, degraded)}, target: "r-000002"},
		{name: "rolled back", earlier: []*Rollout{done(2, nil, rolledBack)}, target: "r-000001", note: "r-000002 (failed at 2 sites)"},
		{name: "rolled back soon after", earlier: []*Rollout{done(2, nil, healthy, rolledBack)}, target: "r-000001", note: "r-000002"},
		{
			name: "two in a row", earlier: []*Rollout{done(2, nil, degraded), done(3, nil, rolledBack)},
			target: "r-000001", note: "r-000003 (failed at 2 sites), r-000002",
		},
		{
			name: "the app's own rollout failed", earlier: []*Rollout{done(2, till, rolledBack), done(2, nil, healthy)}, apps: till,
			target: "r-000001", note: "r-000002",
		},
		{name: "only other apps failed", earlier: []*Rollout{done(2, till, healthy), done(2, nil, rolledBack)}, apps: till, target: "r-000002"},
		{
			name: "an undo led to the failed release",
			earlier: []*Rollout{
				done(2, nil, rolledBack), stored(3, rollout.Undone, api.RolloutSpec{Undo: "r-000002"}),
			},
			target: "r-000001", note: "r-000002",
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			all := append(row.earlier, done(1, nil, healthy), done(9, nil))
			if row.apps != nil {
				all = append(all, done(9, row.apps))
			}
			got := pushed("", all...).Active[0].APIStatus()
			if got.UndoTarget != row.target || !strings.Contains(got.UndoNote, row.note) || (got.UndoNote == "") != (row.note == "") {
				t.Errorf("undo goes to %s: %q", got.UndoTarget, got.UndoNote)
			}
		})
	}
}

func TestUndoTargetWhenAllHaveFailed(t *testing.T) {
	failed := rollout.Counts{Failed: 1}
	r := pushed("", done(1, nil, failed), done(2, nil, failed), done(3, nil)).Active[0]
	if r.UndoTarget != "r-000002" || !strings.Contains(r.UndoNote, "no earlier release did better") {
		t.Errorf("undo goes to %s: %q", r.UndoTarget, r.UndoNote)
	}
}

func TestHoldingASupersededRolloutWithdrawsItsApproval(t *testing.T) {
	healthy := rollout.Counts{Healthy: 2}
	l := pushed("", done(1, nil, healthy), done(2, nil, healthy), stored(3, rollout.Running, api.RolloutSpec{}))
	for _, step := range []struct {
		hold bool
		want string
	}{{true, "r-000001"}, {false, "r-000002"}} {
		second := l.Find("r-000002")
		second.Policy.Hold, second.SteeredBy = step.hold, "admin"
		l = New(l.Rollouts, "")
		newest := l.Active[0]
		got := l.Approved().ReleaseOf(newest.Apps[0])
		if got != step.want || newest.UndoTarget != step.want || !l.Needed()[step.want] {
			t.Errorf("hold %t: a new site gets %s, and an undo goes to %s; want %s", step.hold, got, newest.UndoTarget, step.want)
		}
	}
}

func TestAHoldWithdrawsTheApprovalOfAnyOlderRollout(t *testing.T) {
	healthy := rollout.Counts{Healthy: 2}
	var plain api.RolloutSpec
	running := func(number int64) *Rollout { return stored(number, rollout.Running, plain) }
	for name, c := range map[string]struct {
		ledger *Ledger
		held   []string
		want   string
	}{
		"before an unfinished one": {
			pushed("", done(1, nil, healthy), done(2, nil, healthy), stored(3, rollout.Superseded, plain), running(4)),
			[]string{"r-000002"}, "r-000001"},
		"before a halted one": {
			pushed("", done(1, nil, healthy), done(2, nil, healthy), stored(3, rollout.Halted, api.RolloutSpec{Hold: true}), running(4)),
			[]string{"r-000002"}, "r-000001"},
		"two in a row": {
			pushed("", done(1, nil, healthy), done(2, nil, healthy), done(3, nil, healthy), running(4)),
			[]string{"r-000002", "r-000003"}, "r-000001"},
		"the fleet's first": {pushed("", done(1, nil, healthy), running(2)), []string{"r-000001"}, ""},
		"made by 0.4":       {upgraded(done(1, nil, healthy), done(2, nil, healthy), running(3)), []string{"r-000002"}, "r-000001"},
		"an undo's target": {
			pushed("", done(1, nil, healthy), done(2, nil, healthy), stored(3, rollout.Undone, api.RolloutSpec{Undo: "r-000002"}), running(4)),
			[]string{"r-000002"}, "r-000002"},
	} {
		for _, held := range c.held {
			r := c.ledger.Find(held)
			r.Policy.Hold, r.SteeredBy = true, "admin"
		}
		l := New(c.ledger.Rollouts, "")
		newest := l.Active[0]
		if got := l.Approved().ReleaseOf(newest.Apps[0]); got != c.want || newest.UndoTarget != c.want {
			t.Errorf("%s: a new site gets %q, and an undo goes to %q; want %q", name, got, newest.UndoTarget, c.want)
		}
		if left := l.ApprovalsLeft(l.Find(c.held[0])); (len(left) > 0) != (c.want == c.held[0]) {
			t.Errorf("%s: the approval is left for %v", name, left)
		}
	}
}
