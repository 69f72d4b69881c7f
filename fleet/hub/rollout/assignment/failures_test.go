package assignment_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

func TestFailuresAt(t *testing.T) {
	r := &assignment.Rollout{Spec: api.RolloutSpec{Release: "r-000002"}, Change: &assignment.Change{Apps: map[string]assignment.Baseline{"pos": {}}}}
	assignment.New([]*assignment.Rollout{r}, "")
	closed := &api.SiteTrade{State: wire.CannotTrade, Text: "check sale fails"}
	for _, row := range []struct {
		wanted wire.Digest
		state  wire.State
		text   string
		trade  *api.SiteTrade
		want   string
	}{
		{"2", wire.StateRolledBack, "rolled back: exit code 1", nil, "pos rolledBack exit code 1"},
		{"2", wire.StateDegraded, "exit code 1", closed, "pos failed exit code 1"},
		{"2", wire.StateProgressing, "no node takes its pods", nil, "pos timedOut no node takes its pods"},
		{"2", wire.StateHealthy, "metrics breached: errors", nil, "pos failed metrics breached: errors"},
		{"2", wire.StateHealthy, "", closed, " failed the site cannot trade after this release: check sale fails"},
		{"1", wire.StateHealthy, "", nil, " timedOut the site did not apply the release before the deadline"},
		{"2", wire.StateHealthy, "metrics passed: errors", nil, ""},
	} {
		seat := &sites.Seat{
			Site: "oslo", Phase: api.PhaseConnected, Release: "r-000002", Apps: []sites.ToldApp{{App: "pos", Bundle: "2"}}, Trade: row.trade,
			States: []sites.AppState{{App: "pos", Bundle: row.wanted, Wanted: row.wanted, State: row.state}},
		}
		reported := []wire.AppStatus{
			statustext.WithFacts(wire.AppStatus{Name: "pos", Bundle: row.wanted, Wanted: row.wanted, State: row.state, Text: row.text}),
			{Name: "unchanged", State: wire.StateDegraded, Text: "not this rollout's"},
		}
		got := ""
		for _, f := range r.FailuresAt(seat, reported, time.Now()) {
			got += fmt.Sprintf("%s %s %s", f.App, f.Outcome, f.Message)
		}
		if got != row.want {
			t.Errorf("%+v: %q", row, got)
		}
	}
}
