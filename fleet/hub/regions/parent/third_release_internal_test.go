package parent

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestRegionOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	rows, err := sites.Open(t.Context(), sites.Config{Path: f.SiteDatabase()})
	f.Must(err)
	defer func() { f.Must(rows.Close()) }()
	all, err := (&Parent{cfg: Config{Sites: rows}}).allRecords(t.Context())
	if err != nil || len(all) != 1 || all[0].Name != "north" || len(all[0].Key) == 0 {
		t.Errorf("the regions are %+v, %v", all, err)
	}
}
