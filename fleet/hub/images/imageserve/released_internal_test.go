package imageserve

import (
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestDeltaOfARelease(t *testing.T) {
	store := imagestore.New(imagestore.Config{Dir: releasedtest.Open(t, "882947c5/hub/deltas").Dir()})
	stored, ok := newDeltas(Config{Derived: store}).load(t.Context(), pair{digest.FromString("base"), digest.FromString("target")})
	const layerBytes = 256 << 10
	if o := stored.Offer; !ok || o == nil || o.BaseSize != layerBytes || o.TargetSize != layerBytes+4 {
		t.Errorf("the offer is %+v, and its delta is there: %t", o, ok)
	}
}
