package cli

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

func TestWatchOfAPushBeforeEnrolment(t *testing.T) {
	status := func(phase api.Phase, n sites.Progress, left int) hubapi.Status {
		return hubapi.Status{
			Newest: "r-1", Total: 1, Targeted: 1, Sites: map[api.Phase]int{phase: 1}, Releases: map[string]sites.Progress{"r-1": n},
			Rollouts: []hubapi.Rollout{{Name: "r-1", State: api.RolloutDone, Left: left}},
		}
	}
	for _, row := range []struct {
		name    string
		answers []hubapi.Status
		want    string
	}{
		{"a site that has just connected is waited for", []hubapi.Status{
			status(api.PhaseConnected, sites.Progress{}, 0),
			status(api.PhaseConnected, sites.Progress{Sites: 1}, 1),
			status(api.PhaseConnected, sites.Progress{Sites: 1, Active: 1}, 0),
		}, "1 of 1 site active"},
		{"a site that has not enrolled is explained", []hubapi.Status{status(api.PhasePending, sites.Progress{}, 0)},
			"not enrolled (1) are not waited for"},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out bytes.Buffer
				asked := 0
				err := watchStatus(t.Context(), Streams{Out: &out, Err: &out}, "table", scriptedHub{status: func() (hubapi.Status, error) {
					asked++
					return row.answers[asked-1], nil
				}})
				if err != nil || asked != len(row.answers) || !strings.Contains(out.String(), row.want) {
					t.Errorf("ended after %d answers with %v:\n%s", asked, err, &out)
				}
			})
		})
	}
}
