package dashboard_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func TestStaging(t *testing.T) {
	tier.CI(t, 5*time.Second, tier.Browser)
	hub, base := preview(t, 100)
	counts := dashboard.Counts{Sites: 100, Healthy: 30, Changing: 4, Staged: 41, Staging: 17, Postponed: 8}
	hub.Fleet.SetBoard([]dashboard.Rollout{{
		Name: "r-000042", Release: "r-000042", State: dashboard.StateRunning, Real: true, Override: true,
		Waves: []dashboard.Wave{{Name: "all sites", Counts: counts}}, Totals: counts,
	}}, nil, nil)
	name := dashboardtest.Site(7, time.Now()).Name
	hub.Hold(name, dashboardtest.Markup)
	p := open(t, base, 1440, 900)
	p.Expect("401")
	p.signIn(dashboardtest.Admin)
	p.await(says(".news", "41 staged and waiting"))

	p.visit("/ui/rollouts/r-000042", says(".legend", "41 staged and waiting"))
	p.await(says(".legend", "17 staging") + " && " + says(".legend", "8 postponed") + " && " + says("main", "overrides windows"))
	p.await(`["staged", "staging", "postponed"].every((k) => document.querySelector(".wave-bar .step." + k).offsetWidth > 20)`)
	p.shot("rollout-staging")

	p.visit("/ui/sites/"+name, says(".facts", dashboardtest.Markup))
	p.await(says(".facts", "window night") + " && " + says(`tr[data-key="pos"] .status`, "staged"))
	p.shot("site-staging")
}
