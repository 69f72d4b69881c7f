package parent

import (
	"testing"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderRegions(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/regions.jsonl")})
	recorder.Must(t, err)
	p := &Parent{cfg: Config{Sites: rows}}
	recorder.Must(t, p.put(t.Context(), kindRegion, "north", recorder.Fill(record{Name: "north"})))
	recorder.Must(t, p.put(t.Context(), kindReport, "north", recorder.Fill(lastReport{})))
}
