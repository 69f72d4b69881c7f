package hostupdate

import (
	"testing"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderHostUpdate(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/host-update.jsonl")})
	recorder.Must(t, err)
	var c Controller
	c.Sites = rows
	recorder.Must(t, c.save(t.Context(), recorder.Fill(&membership{})))
}
