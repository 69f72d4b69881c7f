package dashboard_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func (p *page) tab() *page {
	p.t.Helper()
	tab, err := p.Tab()
	p.must(err)
	p.t.Cleanup(func() {
		for _, c := range tab.Complaints() {
			p.t.Errorf("a tab says: %s", c)
		}
	})
	return &page{p.t, tab, p.base}
}

// endUnfollowedLogs ends a log without follow, as Kubernetes does. The made-up sites follow every log.
func endUnfollowedLogs(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/log") && !r.URL.Query().Has("follow") {
			ctx, cancel := context.WithTimeout(r.Context(), 100*time.Millisecond)
			defer cancel()
			r = r.WithContext(ctx)
		}
		next.ServeHTTP(w, r)
	})
}

// A browser's tabs share six connections to the hub. Twenty visible tabs are live, although eight of them show a log.
func TestTwentyTabs(t *testing.T) {
	tier.Full(t, time.Minute, tier.Browser)
	hub, base := previewWith(t, 50, endUnfollowedLogs)
	p := open(t, base, 800, 600)
	p.signIn(dashboardtest.Admin)
	const live = `!document.hidden && document.querySelector(".line-state").textContent === "live"`
	p.await(`performance.getEntriesByType("navigation")[0].nextHopProtocol === "http/1.1"`)

	var logs, fleets []*page
	for i := range 8 {
		tab := p.tab()
		tab.visit("/ui/sites/"+well(), `document.querySelector("[data-pod]")`)
		tab.click(`[data-pod="ledger-0"]`)
		if i < 2 {
			tab.await(says(".log", "receipt 40012") + " && " + says(".logs [role=status]", "live"))
		} else {
			tab.await(says(".log", "receipt 40000") + " && " + says(".logs [role=status]", "refreshed every 5 s"))
		}
		logs = append(logs, tab)
	}
	for range 12 {
		tab := p.tab()
		tab.visit("/ui/", drawn)
		fleets = append(fleets, tab)
	}
	hub.KillBox(well())
	hub.Fleet.Remove("store-00049")
	for _, tab := range fleets {
		tab.await(live + ` && document.querySelector("#shown").textContent === "49 sites"`)
	}
	for _, tab := range logs {
		tab.await(live + " && " + says("[aria-label=Nodes]", "2 of 3 up"))
	}

	// The stream of a closed tab goes to a tab that polls.
	for _, tab := range logs[:7] {
		tab.Close()
	}
	logs[7].await(says(".logs [role=status]", "live"))
}
