package activator

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/internal/depot"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	kv := recorder.KV{}
	recorder.Must(t, (&Activator{depot: &depot.Depot{KV: kv}}).store(t.Context(), new(recorder.Fill(Record{}))))
	recorder.SaveKeys(t, "site/activation.json", kv)
}
