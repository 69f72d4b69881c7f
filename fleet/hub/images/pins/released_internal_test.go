package pins

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestDigestsOfARelease(t *testing.T) {
	rows := sitestest.Recorded(t, "993c5ade/hub/images.jsonl")
	rows.Whole(KindImages, "r-000007", checktest.Must((&Service{Sites: rows.Store}).read(t.Context(), "r-000007")))
}
