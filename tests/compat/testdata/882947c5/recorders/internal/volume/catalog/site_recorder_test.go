package catalog

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.SaveKeys(t, "site/volumes.json", recorder.KV{tombstonePrefix + "pvc-2": recorder.Value(format.Marshal(recorder.Fill(Tombstone{})))(t)})
}
