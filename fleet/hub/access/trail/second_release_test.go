package trail_test

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi/auditapi"
	"github.com/atollhq/atoll/fleet/hub/access/trail"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestTrailOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	rows, err := sites.Open(t.Context(), sites.Config{Path: f.SiteDatabase()})
	f.Must(err)
	defer func() { f.Must(rows.Close()) }()
	all := func(*auditapi.Event) bool { return true }
	page, err := trail.New(rows, slog.New(slog.DiscardHandler)).Search(t.Context(), auditapi.Query{Limit: 100, Keep: all})
	f.Must(err)
	if !slices.ContainsFunc(page.Events, func(e auditapi.Event) bool { return e.User == "ann" && len(e.Facts) > 0 && !e.Time.IsZero() }) {
		t.Errorf("the pushes are missing in %+v", page.Events)
	}
}
