package forward

import (
	"testing"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/internal/telemetry/spool"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	s := &store{dir: t.TempDir(), settings: func() (telemetry.Settings, bool) { return telemetry.Settings{}, true }}
	data := telemetry.AppendMessage(nil, telemetry.Message{Nanos: 7, Retain: true, Topic: "freezer/1", Payload: []byte("-18")})
	recorder.Must(t, s.append(spool.Record{Data: data, Items: 1, PlainBytes: len(data)}, telemetry.Outcome{}))
	recorder.SaveFile(t, "site/mqtt", s.dir)
}
