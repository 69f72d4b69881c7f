package assignment

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

func TestOnlyTheMetricRulesOfChangedAppsCount(t *testing.T) {
	night := time.Date(2026, 5, 4, 2, 0, 0, 0, time.UTC)
	site := &sites.Seat{States: []sites.AppState{
		{App: "pos", Metrics: wire.MetricsPending, Measuring: night}, {App: "scales", Metrics: wire.MetricsUnreadable}, {App: "menu"},
	}}
	for app, want := range map[string]progress{"pos": {measuring: night}, "scales": {breached: true}, "menu": {}} {
		r := rolloutOf(nil)
		r.Spec.Apps, r.Changed = nil, map[string]bool{app: true}
		if got := active(r).Observe(site).rollouts[0]; !got.measuring.Equal(want.measuring) || got.breached != want.breached {
			t.Errorf("a release of %s: %+v", app, got)
		}
	}
}
