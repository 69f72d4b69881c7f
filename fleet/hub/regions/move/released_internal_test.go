package move

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestMovesOfARelease(t *testing.T) {
	ctx, rows := t.Context(), sitestest.Recorded(t, "806ea0a9/hub/moves.jsonl")
	s := New(Config{Sites: rows.Store})
	coming := checktest.Must(read[arrival](ctx, s, kindArrival, "store-1"))
	rows.Whole(kindArrival, "store-1", coming)
	rows.Whole(kindDeparture, "store-2", checktest.Must(read[departure](ctx, s, kindDeparture, "store-2")))
	rows.Whole(sites.KindMoved, "store-3", checktest.Must(read[departure](ctx, s, sites.KindMoved, "store-3")))
	if coming.Epoch != 7 || !coming.Suspend {
		t.Errorf("the arrival is %+v", coming)
	}
}
