package depot

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/internal/records"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.SaveKeys(t, "site/accepted.json", recorder.KV{keyAccepted: recorder.Value(records.AcceptedFormat.Marshal(recorder.Fill(record{})))(t)})
}
