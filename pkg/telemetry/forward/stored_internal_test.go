package forward

import (
	"reflect"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredSpool(t *testing.T) {
	s := &store{dir: releasedtest.Open(t, "806ea0a9/site/mqtt").Dir()}
	batch, err := s.Next(t.Context(), telemetry.MQTT)
	if err != nil || batch == nil {
		t.Fatalf("the spool offers %+v, %v", batch, err)
	}
	plain, err := telemetry.Decompress(batch.Data)
	checktest.NoError(t, err)
	messages, err := telemetry.DecodeMessages(plain)
	if want := []telemetry.Message{{Nanos: 7, Retain: true, Topic: "freezer/1", Payload: []byte("-18")}}; err != nil || !reflect.DeepEqual(messages, want) {
		t.Errorf("the messages are %+v, %v", messages, err)
	}
}
