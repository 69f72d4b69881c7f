package assignment

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// A canary gets a release at second 0, and its apps are healthy at once.
func TestCanaryVerdictDecidesTheWave(t *testing.T) {
	at := func(second int) time.Time { return time.Date(2026, 5, 4, 2, 0, second, 0, time.UTC) }
	type verdict struct {
		second int
		cause  string
	}
	for _, row := range []struct {
		name     string
		verdicts []verdict
		nodeDied int
		planned  bool
		now      int
		want     rollout.State
		passes   bool
	}{
		{name: "trades", now: 60, want: rollout.Running, passes: true},
		{name: "has just stopped", verdicts: []verdict{{50, "CheckFailed"}}, now: 60, want: rollout.Running},
		{name: "stopped", verdicts: []verdict{{20, "CheckFailed"}, {40, "AppStopped"}}, now: 60, want: rollout.Halted},
		{name: "planned", verdicts: []verdict{{20, "CheckFailed"}}, planned: true, now: 60, want: rollout.Running, passes: true},
		{name: "broken before", verdicts: []verdict{{-90, "AppStopped"}, {20, "CheckFailed"}}, now: 600, want: rollout.Waiting},
		{name: "fixed", verdicts: []verdict{{-90, "AppStopped"}, {20, ""}}, now: 60, want: rollout.Running, passes: true},
		{name: "a node died", verdicts: []verdict{{20, "AppStopped"}}, nodeDied: 25, now: 600, want: rollout.Waiting},
		{name: "a node died long ago", verdicts: []verdict{{20, "AppStopped"}}, nodeDied: -900, now: 60, want: rollout.Halted},
		{name: "no quorum", verdicts: []verdict{{20, wire.CauseNoQuorum}}, now: 600, want: rollout.Waiting},
	} {
		t.Run(row.name, func(t *testing.T) {
			var status api.SiteStatus
			for _, v := range append([]verdict{{second: -3600}}, row.verdicts...) {
				trade := wire.Trade{State: wire.CanTrade}
				if v.cause != "" {
					trade = wire.Trade{State: wire.CannotTrade, Cause: v.cause}
				}
				status.TakeTrade(trade, "", at(v.second))
			}
			r := rolloutOf(nil)
			r.Spec.IgnoreVerdict = row.planned
			seat := &sites.Seat{Trade: status.Trade, Given: sites.Times{r.Name: at(0).Unix()}}
			if row.nodeDied != 0 {
				seat.Nodes = []api.SiteNode{{Since: &metav1.Time{Time: at(row.nodeDied)}}}
			}
			policy := rollout.Policy{Waves: make([]rollout.Wave, 2), Halt: rollout.Halt{FailedPercent: 10, MinSites: 5}, Deadline: time.Minute}
			got := rollout.Plan(policy, rollout.Status{}, []rollout.Site{
				{Reachable: true, Told: true, ToldAt: at(0), Verdict: rollout.Healthy, Trade: active(r).Observe(seat).rollouts[0].trade},
				{Wave: 1, Reachable: true},
			}, at(row.now))
			if got.Status.State != row.want || len(got.Tell) > 0 != row.passes {
				t.Errorf("%s, assigns %v: %s", got.Status.State, got.Tell, got.Status.Message)
			}
		})
	}
}
