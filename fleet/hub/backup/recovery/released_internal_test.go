package recovery

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestRecoveriesOfReleases(t *testing.T) {
	for _, fixture := range []string{"882947c5/hub/recoveries.jsonl", "993c5ade/hub/recoveries.jsonl"} {
		ctx, rows := t.Context(), sitestest.Recorded(t, fixture)
		s := store{rows.Store}
		active := checktest.Must(s.active(ctx))
		if len(active) != 1 || active[0].Site != "store-1" || active[0].Previous == nil {
			t.Fatalf("%s: the active recoveries are %+v", fixture, active)
		}
		rows.Whole(kindActive, "store-1", active[0])
		rows.Whole(kindEnded, "store-2", checktest.Must(s.newest(ctx, "store-2")))
		rows.Whole(kindTickets, "store-1", checktest.Must(read[tickets](ctx, s, kindTickets, "store-1")))
	}
}
