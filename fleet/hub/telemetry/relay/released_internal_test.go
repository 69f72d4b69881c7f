package relay

import (
	"context"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
)

type recordedMarks struct {
	MarkStore
	rows sitestest.Rows
}

func (m recordedMarks) Load(ctx context.Context, site string) ([]byte, error) {
	return m.rows.Object(ctx, sites.KindTelemetryMarks, site)
}

func TestMarksOfARelease(t *testing.T) {
	rows := sitestest.Recorded(t, "882947c5/hub/telemetry-marks.jsonl")
	var m marks
	checktest.NoError(t, m.load(t.Context(), recordedMarks{rows: rows}, "store-1"))
	rows.Whole(sites.KindTelemetryMarks, "store-1", m)
	if len(m.Marks) != 1 || m.Marks[0].Last != 7 {
		t.Errorf("the marks are %+v", m)
	}
}
