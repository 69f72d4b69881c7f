package rekey

import (
	"context"
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

type saves struct {
	Store
	t *testing.T
}

func (s saves) Save(_ context.Context, data []byte, _ int64) (int64, error) {
	recorder.Save(s.t, "site/rekey.json", data)
	return 1, nil
}

func TestRecorder(t *testing.T) {
	recorder.Must(t, NewServer(Config{Store: saves{t: t}}).save(t.Context(), new(recorder.Fill(record{}))))
}
