package runs

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestRunOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	rows, err := sites.Open(t.Context(), sites.Config{Path: f.SiteDatabase()})
	f.Must(err)
	defer func() { f.Must(rows.Close()) }()
	all, err := (&Service{cfg: Config{Sites: rows}}).load(t.Context())
	if err != nil || len(all) != 1 || all[0].Name != "correction" || all[0].members[0].State != runapi.Succeeded {
		t.Errorf("the runs are %+v, %v", all, err)
	}
}
