package restarts

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	kv := recorder.KV{keyRisk: recorder.Value(format.Marshal(recorder.Fill(Risk{})))(t)}
	recorder.Must(t, (&Monitor{cfg: Config{KV: kv}}).writeBaseline(t.Context(), "till", new(recorder.Fill(baseline{}))))
	recorder.SaveKeys(t, "site/restarts.json", kv)
}
