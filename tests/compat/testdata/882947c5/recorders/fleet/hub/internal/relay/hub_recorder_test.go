package relay

import (
	"context"
	"testing"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

// markRows does what the hub's MarkStore does, whose package would link all of Kubernetes.
type markRows struct {
	MarkStore
	rows *sites.Store
}

func (m markRows) Save(ctx context.Context, site string, data []byte) error {
	return m.rows.ChangeObject(ctx, sites.KindTelemetryMarks, site, func([]byte) ([]byte, error) { return data, nil })
}

func TestRecorderMarks(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/telemetry-marks.jsonl")})
	recorder.Must(t, err)
	recorder.Must(t, recorder.Fill(&marks{}).save(t.Context(), markRows{rows: rows}, "store-1"))
}
