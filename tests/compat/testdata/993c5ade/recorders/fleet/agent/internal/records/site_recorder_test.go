package records

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	ctx, kv := t.Context(), recorder.KV{}
	recorder.Must(t, new(recorder.Fill(Probation{App: "till"})).Write(ctx, kv, 7))
	recorder.Must(t, recorder.Fill(FailureLog{App: "till"}).Add(ctx, kv))
	recorder.Value(WriteInventory(ctx, kv, recorder.Fill(Inventory{App: "till"}), 0))(t)
	recorder.Must(t, new(recorder.Fill(Trial{})).Write(ctx, kv, "till", 7))
	recorder.Must(t, new(recorder.Fill(Lifecycle{})).Write(ctx, kv, "till", 7))
	recorder.Must(t, new(recorder.Fill(Retries{})).Write(ctx, kv))
	recorder.Must(t, WriteSuspectRelease(ctx, kv, new(recorder.Fill(wire.App{}))))
	recorder.SaveKeys(t, "site/records.json", kv)
}
