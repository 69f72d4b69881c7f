package gateway

import (
	"testing"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderPetitions(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/disk-petitions.jsonl")})
	recorder.Must(t, err)
	g := &Gateway{cfg: Config{Sites: rows}}
	recorder.Must(t, g.changePetitions(t.Context(), "store-1", func(row *petitions) error {
		*row = recorder.Fill(*row)
		return nil
	}))
}
