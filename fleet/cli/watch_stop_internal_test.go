package cli

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/term"
)

// scriptedHub refuses to tell what it has not been given.
type scriptedHub struct {
	status   func() (hubapi.Status, error)
	waves    []api.WaveStatus
	failures []hubapi.FailureGroup
}

func (h scriptedHub) Status(context.Context) (hubapi.Status, error) { return h.status() }

func (h scriptedHub) Rollout(_ context.Context, name string) (*api.Rollout, error) {
	if h.waves == nil {
		return nil, errors.New("forbidden")
	}
	status := api.RolloutStatus{Waves: h.waves, Totals: api.SiteCounts{Sites: 1}}
	return &api.Rollout{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: status}, nil
}

func (h scriptedHub) RolloutFailures(context.Context, string) (hubapi.RolloutFailures, error) {
	if h.failures == nil {
		return hubapi.RolloutFailures{}, errors.New("not found")
	}
	return hubapi.RolloutFailures{Groups: h.failures}, nil
}

func stoppedHub(state, message string, outcome hubapi.Outcome) scriptedHub {
	h := scriptedHub{status: func() (hubapi.Status, error) {
		return hubapi.Status{Newest: "r-2", Rollouts: []hubapi.Rollout{{Name: "r-2", State: state, Message: message}}}, nil
	}}
	if outcome != "" {
		h.failures = []hubapi.FailureGroup{{App: "pos", Cause: "check sale fails", Sites: []hubapi.FailedSite{{Name: "oslo", Outcome: outcome}}}}
	}
	return h
}

func TestWatchNamesSitesThatAreStillClosed(t *testing.T) {
	for closed, want := range map[int]bool{0: false, 3: true} {
		h := scriptedHub{status: func() (hubapi.Status, error) {
			return hubapi.Status{
				Newest: "r-2", Rollouts: []hubapi.Rollout{{Name: "r-2", State: api.RolloutHalted}},
				Trade: map[wire.TradeState]int{wire.CannotTrade: closed},
			}, nil
		}}
		var out strings.Builder
		err := watchStatus(t.Context(), Streams{Out: &out, Err: &out}, "table", h)
		if !errors.Is(err, term.ErrProblems) || strings.Contains(out.String(), "cannot trade at this moment") != want {
			t.Errorf("%d closed: %v:\n%s", closed, err, &out)
		}
	}
}

func TestWatchEndsWithSiteCauseAndCommand(t *testing.T) {
	const halt = "halted in wave canary: 1 of 1 site that answered failed"
	for want, h := range map[string]scriptedHub{
		"r-2 has " + halt + "\npos failed at 1 site:\n  Cause:  check sale fails\n  Sites:  oslo (rolled back)\n" +
			"Try: read the logs with `atoll fleet rollout show r-2`": stoppedHub(api.RolloutHalted, halt, hubapi.OutcomeRolledBack),
		"oslo (not rolled back)\nTry: `atoll fleet rollout undo r-2`":     stoppedHub(api.RolloutHalted, halt, hubapi.OutcomeFailed),
		"r-2: Held, stocktaking\nTry: `atoll fleet rollout resume r-2`":   stoppedHub(api.RolloutHeld, "stocktaking", ""),
		"the failures of r-2 are not shown: not found\n\nr-2 has " + halt: stoppedHub(api.RolloutHalted, halt, ""),
	} {
		for _, format := range []string{"table", "json"} {
			var out, errs strings.Builder
			err := watchStatus(t.Context(), Streams{Out: &out, Err: &errs}, format, h)
			if !errors.Is(err, term.ErrProblems) || !strings.Contains(errs.String(), want) {
				t.Errorf("%s: %v, want %q in:\n%s", format, err, want, &errs)
			}
			if strings.Contains(out.String(), "Try:") {
				t.Errorf("%s: scripts would read:\n%s", format, &out)
			}
		}
	}
}

func TestWatchDrawsWavesOnATerminal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := stoppedHub(api.RolloutHalted, "halted in wave 3", hubapi.OutcomeRolledBack)
		draw := func() string {
			var out strings.Builder
			p := &progress{w: &out, format: "table", inPlace: true, began: time.Now()}
			err := p.watch(t.Context(), Streams{Out: &out, Err: &out}, h)
			if !errors.Is(err, term.ErrProblems) {
				t.Errorf("ended with %v", err)
			}
			return out.String()
		}
		if out := draw(); !strings.Contains(out, "waves are missing") {
			t.Errorf("without the rollout:\n%s", out)
		}
		h.waves = []api.WaveStatus{
			{Name: "canary", SiteCounts: api.SiteCounts{Sites: 5, Healthy: 5}, EndedAt: new(metav1.Now())},
			{Name: "baking", SiteCounts: api.SiteCounts{Sites: 2, Healthy: 1}, BakeUntil: &metav1.Time{Time: time.Now().Add(time.Minute)}},
			{SiteCounts: api.SiteCounts{Sites: 1000, Healthy: 500, Changing: 100, RolledBack: 1}},
			{Name: "empty"},
		}
		const want = `waves of r-2
  canary       [##############################]       5/5  passed
  baking       [###############...............]       1/2  bakes for 1m0s
  3            [###############x>>>...........]  500/1000  1 rolled back
  empty        [..............................]       0/0
`
		if out := draw(); !strings.Contains(out, want) || !strings.HasSuffix(out, "revert the commit\n") {
			t.Errorf("drawn:\n%s", out)
		}
	})
}
