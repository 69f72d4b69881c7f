package dashboard_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func TestAlerts(t *testing.T) {
	tier.CI(t, 10*time.Second, tier.Browser)
	const sites = 3000
	hub, base := preview(t, sites)
	hub.Hostile()
	p := open(t, base, 390, 844)
	p.Expect("401")
	p.signIn(dashboardtest.South)
	p.click(`.pages a[data-page="alerts"]`)
	p.await(says(".alert h2", "") + " && " + says(".alert code", "atoll fleet"))
	p.click(".alert summary")
	p.await(says("details[open] li", dashboardtest.Markup) + ` && !document.querySelector("main img")`)
	p.await(`document.documentElement.scrollWidth <= innerWidth`)
	p.shot("alerts-phone")

	var shown []string
	p.must(p.Eval(`[...document.querySelectorAll('.alert a[href^="/ui/sites/"]')].map((a) => a.pathname.split("/").pop())`, &shown))
	regions := map[string]string{}
	for i := range sites {
		s := dashboardtest.Site(i, time.Now())
		regions[s.Name] = s.Labels["region"]
	}
	for _, name := range shown {
		if regions[name] != "south" {
			t.Errorf("a viewer of the south sees %s in the %s", name, regions[name])
		}
	}
	p.click("details[open] a")
	p.await(`document.querySelector(".trade")`)
}
