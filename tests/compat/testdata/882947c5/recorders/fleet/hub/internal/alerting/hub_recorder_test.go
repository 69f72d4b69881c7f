package alerting

import (
	"log/slog"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/internal/alert"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderAlerts(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/alerts.jsonl")})
	recorder.Must(t, err)
	log := slog.Default()
	(&row{sites: rows, kind: kindAlerts, name: "state", log: log, dirty: true}).save(t.Context(), recorder.Fill(&alert.State{}))
	(&row{sites: rows, kind: kindOutbox, name: "Receiver", log: log, dirty: true}).save(t.Context(), recorder.Fill(outboxRecord{}))
}
