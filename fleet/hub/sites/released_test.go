package sites_test

import (
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// Every field is set, and read/ has what the release itself read from the database.
func TestSitesOfARelease(t *testing.T) {
	ctx, f := t.Context(), releasedtest.Open(t, "993c5ade/hub/sites")
	rows := sitestest.Open(t, f.Path("sites.db"))
	releasedtest.Whole(t, f.Read("read/site.json"), checktest.Must(rows.Get(ctx, "filled")))
	releasedtest.Whole(t, f.Read("read/desired.json"), checktest.Must(rows.Desired(ctx, "store-1")))
	releasedtest.Whole(t, f.Read("read/apps.json"), checktest.Must(rows.Apps(ctx, "store-1")))
	var seat sites.Seat
	f.Must(rows.EachSeat(ctx, map[string]bool{"store-1": true}, func(s *sites.Seat) { seat = *s }))
	releasedtest.Whole(t, f.Read("read/terms.json"), seat.Terms)
	if seat.ReleaseOf("till") != "r-000006" || seat.Given["r-000006"] == 0 || seat.Unfit["scale"] != "no scale" ||
		!slices.Equal(seat.ChangedApps, []string{"till"}) {
		t.Errorf("the assignment is %+v", seat)
	}
}
