package selfbackup

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func releasedDestination(t *testing.T, f releasedtest.Fixture) store {
	return store{Store: objects.Dir(f.Dir()), dir: f.Dir(), spool: t.TempDir()}
}

// A hub that had lost its ID would take the destination for another hub's.
func TestIdentityOfARelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	var st state
	f.Must(releasedDestination(t, f).load(t.Context(), "hub-backups/"+stateKey, &st))
	releasedtest.Whole(t, f.Read("hub-backups/"+stateKey), st)
	if id := checktest.Must(IdentityIn(sitestest.Open(t, f.SiteDatabase()).Store)(t.Context())); id != st.Hub {
		t.Errorf("the hub has the ID %q, and its destination %q", id, st.Hub)
	}
}

func TestGoneObjectsOfARelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/hub/destination")
	var gone goneRecord
	f.Must(releasedDestination(t, f).load(t.Context(), goneDir+"store-1", &gone))
	releasedtest.Whole(t, f.Read(goneDir+"store-1"), gone)
}

func TestChecksumsOfARelease(t *testing.T) {
	ctx, f := t.Context(), releasedtest.Open(t, "4ed177bf/hub/destination")
	dest := releasedDestination(t, f)
	var sums checksums
	f.Must(dest.load(ctx, checksumsKey, &sums))
	releasedtest.Whole(t, f.Read(checksumsKey), sums)
	err := (&Service{cfg: Config{Now: time.Now}}).readBack(ctx, dest, checktest.Must(dest.archives(ctx)), checksum{})
	if err == nil || !strings.Contains(err.Error(), "is damaged") {
		t.Errorf("the damage that the release found is reported as: %v", err)
	}
}
