package collect

import (
	"testing"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/internal/telemetry/auditlog"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	dir, state := t.TempDir(), recorder.Fill(auditState{})
	c := New(Config{Dir: dir, Settings: func() (telemetry.Settings, bool) { return telemetry.Settings{}, true }})
	recorder.Must(t, c.storeAudit(state, "api", auditlog.Chunk{Lines: []telemetry.Line{{Nanos: 7, Text: "{}"}}}))
	recorder.SaveFile(t, "site/audit", dir)
	recorder.SaveJSON(t, "site/audit/checkpoint.json", state)
}
