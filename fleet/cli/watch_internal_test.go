package cli

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/term"
)

// A watch begins before there is a rollout, waits for the waves that have not begun, and ends when nothing goes on by itself: those who are away or have gone
// back do not count.
func TestWatchStatus(t *testing.T) {
	told := func(n sites.Progress, rollouts ...hubapi.Rollout) hubapi.Status {
		return hubapi.Status{Newest: "r-2", Total: 20, Releases: map[string]sites.Progress{"r-2": n}, Rollouts: rollouts}
	}
	canaries := told(sites.Progress{Sites: 15, Active: 15}, hubapi.Rollout{Name: "r-2", State: api.RolloutAwaitingApproval, Message: "wave canary is through", Left: 5})
	// Somebody else pushes after more than startWithin.
	another := append(slices.Repeat([]hubapi.Status{canaries}, 15), hubapi.Status{}, hubapi.Status{Newest: "r-3", Total: 20},
		hubapi.Status{Newest: "r-3", Total: 20, Rollouts: []hubapi.Rollout{{Name: "r-3", State: api.RolloutDone}}})
	for _, row := range []struct {
		name    string
		answers []hubapi.Status // an empty one is none
		want    error
		last    string
	}{
		{"everywhere but at a shop that went back", []hubapi.Status{
			{Newest: "r-2", Total: 20, Releases: map[string]sites.Progress{"r-1": {Sites: 20, Active: 20}}}, {}, canaries,
			told(sites.Progress{Sites: 20, Active: 15, Away: 1}, hubapi.Rollout{Name: "r-2", State: api.RolloutDone, Left: 4}),
			told(sites.Progress{Sites: 20, Active: 18, Failed: 1, Away: 1}, hubapi.Rollout{Name: "r-2", State: api.RolloutDone}),
		}, nil, "r-2: 18 of 20 sites active, 1 with failures, assigned to 1 offline site"},
		{"halted", []hubapi.Status{canaries, told(sites.Progress{Sites: 18, Active: 15, Failed: 3},
			hubapi.Rollout{Name: "r-2", State: api.RolloutDone}, hubapi.Rollout{Name: "r-2-pos", State: api.RolloutHalted, Message: "halted in wave 2", Left: 2})},
			term.ErrProblems, "r-2: 15 of 18 sites active, 3 with failures; r-2-pos: Halted in wave 2"},
		{"another release meanwhile", another, nil, "r-3: 0 of 0 sites active, 0 with failures"},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out, errs bytes.Buffer
				asked := 0
				err := watchStatus(t.Context(), Streams{Out: &out, Err: &errs}, "table", scriptedHub{status: func() (hubapi.Status, error) {
					asked++
					if row.answers[asked-1].Newest == "" {
						return hubapi.Status{}, errors.New("connection refused")
					}
					return row.answers[asked-1], nil
				}})
				if !errors.Is(err, row.want) || asked != len(row.answers) {
					t.Errorf("ended after %d answers: %v", asked, err)
				}
				if !strings.HasSuffix(strings.TrimSpace(out.String()), "  "+row.last) {
					t.Errorf("printed:\n%s", out.String())
				}
				if row.want == nil && !strings.Contains(errs.String(), "trying again: connection refused") {
					t.Errorf("said: %s", errs.String())
				}
			})
		})
	}
}

func TestBar(t *testing.T) {
	for _, row := range []struct {
		part, of, full int
	}{{0, 0, 0}, {0, 10, 0}, {5, 10, 15}, {10, 10, 30}} {
		if got := bar(row.part, row.of); strings.Count(got, "#") != row.full || len(got) != barWidth+2 {
			t.Errorf("%d of %d: %s", row.part, row.of, got)
		}
	}
}

func TestPrintStatus(t *testing.T) {
	for want, st := range map[string]hubapi.Status{
		"r-2: 0 of 303 sites active": {Total: 304, Newest: "r-2", Targeted: 303, Releases: map[string]sites.Progress{"r-2": {Sites: 6}}},
		"r-1: Done, held":            {Rollouts: []hubapi.Rollout{{Name: "r-1", State: api.RolloutDone, Message: "held", Hold: true}}},
		"1 site: 1 connected":        {Total: 1, Sites: map[api.Phase]int{api.PhaseConnected: 1}},
		"r-2: 1 of 1 site active":    {Total: 1, Newest: "r-2", Targeted: 1, Releases: map[string]sites.Progress{"r-2": {Sites: 1, Active: 1}}},
	} {
		var out strings.Builder
		if err := printStatus(&out, st); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%v, want %q:\n%s", err, want, out.String())
		}
	}
}
