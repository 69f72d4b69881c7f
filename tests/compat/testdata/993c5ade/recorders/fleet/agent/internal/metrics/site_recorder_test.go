package metrics

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.SaveKeys(t, "site/metrics.json", recorder.KV{keyPrefix + "till": recorder.Value(recordFormat.Marshal(recorder.Fill(record{})))(t)})
}
