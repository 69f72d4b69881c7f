package residency

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestSelectorsOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	rows, err := sites.Open(t.Context(), sites.Config{Path: f.SiteDatabase()})
	f.Must(err)
	defer func() { f.Must(rows.Close()) }()
	if rules, err := Read(t.Context(), rows); err != nil || !rules.Permits("till", nil) || rules.Permits("till", map[string]string{"abroad": "yes"}) {
		t.Errorf("the rules are %v, %v", rules, err)
	}
}
