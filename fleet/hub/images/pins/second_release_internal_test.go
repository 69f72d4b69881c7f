package pins

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestDigestsOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	rows, err := sites.Open(t.Context(), sites.Config{Path: f.SiteDatabase()})
	f.Must(err)
	defer func() { f.Must(rows.Close()) }()
	release, err := (&Service{Sites: rows}).read(t.Context(), "r-000001")
	if err != nil || release == nil || release.Apps["till"] == nil || len(release.Apps["till"].Images) != 1 {
		t.Fatalf("the release's record is %+v, %v", release, err)
	}
	for reference, e := range release.Apps["till"].Images {
		if !strings.HasSuffix(reference, "/shop/till:1") || !e.Hosted || !strings.HasPrefix(string(e.Digest), "sha256:") {
			t.Errorf("%s is pinned as %+v", reference, e)
		}
	}
}
