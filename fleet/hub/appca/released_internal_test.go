package appca

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestIntermediatesOfARelease(t *testing.T) {
	rows := sitestest.Recorded(t, "cb6f6711/hub/intermediates.jsonl")
	rows.Whole(kind, "store-1", checktest.Must(decodeRecord(checktest.Must(rows.Object(t.Context(), kind, "store-1")))))
}
