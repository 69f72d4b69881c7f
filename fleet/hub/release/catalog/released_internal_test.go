package catalog

import (
	"fmt"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
)

// The site's edit after release 3 was withdrawn, which counts up to release 5. The one after release 8 is open.
func TestSiteEditsOfARelease(t *testing.T) {
	rows := sitestest.Recorded(t, "cb6f6711/hub/site-inputs.jsonl")
	all := checktest.Must((&Catalog{cfg: Config{Sites: rows.Store}}).readSiteInputs(t.Context()))
	rows.Whole(kindSiteInputs, siteInputsRow, inputRecords{all})
	record := all["store-1"]
	describe := func(s *repo.Site) string {
		return fmt.Sprintf("%v %s %v", s.Labels, s.TimeZone, s.Variables["tills"].Value)
	}
	edited := record.edit(record.Undeclared.applyTo(&repo.Site{}), 7)
	if got := describe(edited); got != "map[size:large] Europe/Oslo 5" {
		t.Errorf("release 7 renders the site as %s", got)
	}
	if got := describe(record.Edits[0].inRelease(edited, 4)); got != "map[ring:shops] UTC 2" {
		t.Errorf("without the withdrawn edit, the site is %s", got)
	}
}

func TestBundlesAndCohortsOfARelease(t *testing.T) {
	ctx, rows := t.Context(), sitestest.InBackup(t, "fixtures.tar.zst")
	c := &Catalog{cfg: Config{Sites: rows.Store}}
	bundles := checktest.Must(c.recorded(ctx, "r-000002"))
	rows.Whole(kindBundles, "r-000002", bundles)
	if cohorts := checktest.Must(c.Cohorts(ctx, "r-000002")); len(bundles) != 4 || len(cohorts) != 0 {
		t.Errorf("the release has the bundles %v and the cohorts %v", bundles, cohorts)
	}
}

func TestIndexOfReleases(t *testing.T) {
	ctx := t.Context()
	for _, fixture := range []string{"4ed177bf/rollouts.tar.zst", "cb6f6711/rollouts.tar.zst"} {
		rows := sitestest.InBackup(t, fixture)
		index := Index{rows.Store}
		rows.Whole(kindIndex, "r-000012", checktest.Must(index.entries(ctx))["r-000012"])
		if origin := checktest.Must(index.Origin(ctx, "r-000012", "sha256:0edb311526f5408a")); origin != "r-000005" {
			t.Errorf("%s: the bundle came with %q", fixture, origin)
		}
	}
	rows := sitestest.Recorded(t, "993c5ade/hub/release-index.jsonl")
	rows.Whole(kindIndex, "r-000007", checktest.Must(Index{rows.Store}.entries(ctx))["r-000007"])
}
