package journal

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	ctx, kv := t.Context(), recorder.KV{}
	recorder.Must(t, put(ctx, kv, keyHead, recorder.Fill(head{})))
	recorder.Must(t, put(ctx, kv, keyEvents+"00000000000000000007-0000000000", recorder.Fill(batch{})))
	recorder.Must(t, put(ctx, kv, keyGaps+"n2", recorder.Fill(account{})))
	recorder.SaveKeys(t, "site/timeline.json", kv)
}
