package recovery

import (
	"bytes"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestTicketsOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	rows, err := sites.Open(t.Context(), sites.Config{Path: f.SiteDatabase()})
	f.Must(err)
	defer func() { f.Must(rows.Close()) }()
	stored, err := read[tickets](t.Context(), store{rows}, kindTickets, releasedtest.Site)
	f.Must(err)
	if stored == nil || !bytes.Equal(stored.at(time.Time{}).Sealed, f.Read("backups/*/*/ticket")) {
		t.Errorf("the ticket of the site's backups is not in %+v", stored)
	}
}
