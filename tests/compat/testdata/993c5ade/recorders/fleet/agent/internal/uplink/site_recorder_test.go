package uplink

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	kv := recorder.KV{}
	recorder.Must(t, write(t.Context(), kv, recorder.Fill(wire.Uplink{})))
	recorder.SaveKeys(t, "site/link.json", kv)
}
