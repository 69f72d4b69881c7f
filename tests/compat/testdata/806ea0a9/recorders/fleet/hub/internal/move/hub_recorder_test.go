package move

import (
	"testing"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderMoves(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/moves.jsonl")})
	recorder.Must(t, err)
	ctx, s := t.Context(), New(Config{Sites: rows})
	recorder.Must(t, s.write(ctx, kindArrival, "store-1", recorder.Fill(arrival{})))
	recorder.Must(t, s.write(ctx, kindDeparture, "store-2", recorder.Fill(departure{Site: "store-2"})))
	recorder.Must(t, s.write(ctx, sites.KindMoved, "store-3", recorder.Fill(departure{Site: "store-3"})))
}
