package catalog

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestSiteInputsOfTheFifthRelease(t *testing.T) {
	f := releasedtest.Open(t, "cb6f6711/shop.tar.zst")
	store, err := sites.Open(t.Context(), sites.Config{Path: f.SiteDatabase()})
	f.Must(err)
	defer func() { f.Must(store.Close()) }()
	all, err := (&Catalog{cfg: Config{Sites: store}}).readSiteInputs(t.Context())
	f.Must(err)
	record := all[releasedtest.Site]
	before := record.Undeclared.applyTo(&repo.Site{})
	if record.UID == "" || before.TimeZone != "UTC" || before.Labels["format"] != "" {
		t.Errorf("before a commit labelled the site, it was %+v, by the record %+v", before, record)
	}
}
