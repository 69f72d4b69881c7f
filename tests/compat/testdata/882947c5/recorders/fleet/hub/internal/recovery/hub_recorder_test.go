package recovery

import (
	"testing"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderRecoveries(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/recoveries.jsonl")})
	recorder.Must(t, err)
	ctx, s := t.Context(), store{rows}
	for _, site := range []string{"store-1", "store-2"} {
		r := recorder.Fill(&record{})
		r.Site = site
		recorder.Must(t, change(ctx, s, kindActive, site, func(*record) (*record, error) { return r, nil }))
		if site == "store-2" {
			recorder.Must(t, s.archive(ctx, r))
		}
	}
	recorder.Must(t, s.addTicket(ctx, "store-1", recorder.Fill(ticket{})))
}
