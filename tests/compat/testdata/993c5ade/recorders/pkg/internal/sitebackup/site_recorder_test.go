package sitebackup

import (
	"context"
	"testing"

	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

type writes struct {
	KV
	values map[string][]byte
}

func (w writes) Put(_ context.Context, key string, value []byte) error {
	w.values[key] = value
	return nil
}

func TestRecorder(t *testing.T) {
	kv := writes{values: map[string][]byte{}}
	recorder.Must(t, store(t.Context(), kv, scheduleKey, recorder.Fill(scheduleRecord{})))
	recorder.Must(t, store(t.Context(), kv, readBackKey, recorder.Fill(readBackRecord{})))
	recorder.Must(t, store(t.Context(), kv, recoveryKey, recorder.Fill(survivor.Recovery{})))
	recorder.SaveKeys(t, "site/backups.json", kv.values)
}
