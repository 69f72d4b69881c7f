package gateway

import (
	"testing"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderRescue(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/rescue.jsonl")})
	recorder.Must(t, err)
	row := rescueRow{"store-1", "n2", "hub-a"}
	body, err := rescueFormat.Marshal(row)
	recorder.Must(t, err)
	recorder.Must(t, rows.AppendObjects(t.Context(), kindRescue, []sites.LogEntry{{Name: row.name(), Body: body}}))
}
