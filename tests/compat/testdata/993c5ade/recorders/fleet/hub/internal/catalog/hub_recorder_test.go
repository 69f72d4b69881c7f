package catalog

import (
	"testing"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderReleaseIndex(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/release-index.jsonl")})
	recorder.Must(t, err)
	recorder.Must(t, rows.ChangeObject(t.Context(), kindIndex, "r-000007", func([]byte) ([]byte, error) {
		return fencedFormat.Marshal(recorder.Fill(Entry{Name: "r-000007"}))
	}))
}
