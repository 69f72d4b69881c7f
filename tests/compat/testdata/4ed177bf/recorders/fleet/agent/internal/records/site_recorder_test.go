package records

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	ctx, kv := t.Context(), recorder.KV{}
	recorder.Must(t, new(recorder.Fill(Probation{App: "till"})).Write(ctx, kv, 7))
	recorder.Must(t, recorder.Fill(FailureLog{App: "till"}).Add(ctx, kv))
	recorder.SaveKeys(t, "site/records.json", kv)
}
