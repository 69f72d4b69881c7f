package hostupdate

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestMembersOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	rows, err := sites.Open(t.Context(), sites.Config{Path: f.SiteDatabase()})
	f.Must(err)
	defer func() { f.Must(rows.Close()) }()
	var c Controller
	c.Sites = rows
	if err := c.load(t.Context()); err != nil || len(c.members) != 1 {
		t.Fatalf("the updates are %+v, %v", c.members, err)
	}
	for _, m := range c.members {
		if len(m.Members) != 1 || m.Members[0].Site != releasedtest.Site {
			t.Errorf("the update has the sites %+v", m.Members)
		}
	}
}
