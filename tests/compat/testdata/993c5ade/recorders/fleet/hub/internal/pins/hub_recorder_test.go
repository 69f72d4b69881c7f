package pins

import (
	"testing"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderImages(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/images.jsonl")})
	recorder.Must(t, err)
	recorder.Must(t, rows.ChangeObject(t.Context(), KindImages, "r-000007", func([]byte) ([]byte, error) {
		return format.Marshal(recorder.Fill(record{}))
	}))
}
