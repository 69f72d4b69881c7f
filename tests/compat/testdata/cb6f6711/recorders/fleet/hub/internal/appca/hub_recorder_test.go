package appca

import (
	"testing"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderIntermediates(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/intermediates.jsonl")})
	recorder.Must(t, err)
	recorder.Must(t, rows.ChangeObject(t.Context(), kind, "store-1", func([]byte) ([]byte, error) {
		return format.Marshal(recorder.Fill(record{Site: "store-1"}))
	}))
}
