package agent

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	kv := recorder.KV{}
	o := &orders{cfg: Config{KV: kv}, changed: func() {}, revision: -1}
	recorder.Must(t, o.update(t.Context(), func(recoveryRecord) recoveryRecord { return recorder.Fill(recoveryRecord{}) }))
	recorder.SaveKeys(t, "site/agent.json", kv)
}
