package probation

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	kv := recorder.KV{}
	s := recorder.Value(load(t.Context(), kv, 7))(t)
	s.state = recorder.Fill(state{Changes: []*change{{App: "till", From: s.keep(&wire.App{Name: "till"})}}})
	recorder.Must(t, s.save(t.Context()))
	recorder.SaveKeys(t, "site/suspects.json", kv)
}
