package parent

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestRegionsOfReleases(t *testing.T) {
	for _, fixture := range []string{"806ea0a9/hub/regions.jsonl", "993c5ade/hub/regions.jsonl"} {
		rows := sitestest.Recorded(t, fixture)
		p := &Parent{cfg: Config{Sites: rows.Store}}
		rows.Whole(kindRegion, "north", checktest.Must(p.allRecords(t.Context()))[0])
		last := checktest.Must(p.storedReport(t.Context(), "north"))
		rows.Whole(kindReport, "north", last)
		if last.Heard.IsZero() || len(last.Findings) != 1 {
			t.Errorf("%s: the report is %+v", fixture, last)
		}
	}
}
