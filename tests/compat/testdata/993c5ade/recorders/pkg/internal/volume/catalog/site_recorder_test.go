package catalog

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.SaveKeys(t, "site/volumes.json", recorder.KV{entryPrefix + "pvc-1": recorder.Value(marshal(recorder.Fill(Entry{ID: "pvc-1"})))(t)})
}
