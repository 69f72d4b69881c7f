package sitebackup

import (
	"context"
	"testing"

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
	recorder.Must(t, store(t.Context(), kv, replacementsKey, recorder.Fill(replacementsRecord{})))
	recorder.SaveKeys(t, "site/replacements.json", kv.values)
}
