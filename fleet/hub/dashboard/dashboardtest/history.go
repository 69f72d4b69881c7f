package dashboardtest

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/availability"
	"github.com/atollhq/atoll/fleet/internal/timeline"
)

// historyRoutes gives every site the same made-up past: an outage every few days.
func historyRoutes(mux *http.ServeMux) {
	now := time.Now()
	var past []wire.Event // oldest first
	for days := 28; days > 0; days -= 3 {
		at := now.AddDate(0, 0, -days)
		past = append(past, timeline.VerdictEvent(wire.Trade{State: wire.CannotTrade, Cause: "CheckFailed", Text: "check sale fails"}, at),
			timeline.VerdictEvent(wire.Trade{State: wire.CanTrade}, at.Add(time.Duration(days)*time.Minute)))
	}
	mux.HandleFunc("GET /v1/history/sites/{site}", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(timeline.Page{Events: []wire.Event{past[len(past)-1], past[len(past)-2]}})
	})
	mux.HandleFunc("GET /v1/history/availability", func(w http.ResponseWriter, _ *http.Request) {
		report, _ := availability.New(now.AddDate(0, 0, -30), now, availability.BySite, now) // the arguments are valid
		report.Add(availability.Site{Name: "store-00001", Verdicts: past})
		_ = json.NewEncoder(w).Encode(report)
	})
}
