package telemetry_test

import (
	"errors"
	"reflect"
	"testing"

	"github.com/atollhq/atoll/internal/contract/telemetry"
)

// Spools hold these bytes across upgrades, so the encoding must not change.
const storedMessages = "\x02\x01\x03a/b\x02\x00\xff" + "\x01\x00\x01c\x00"

func TestMessages(t *testing.T) {
	want := []telemetry.Message{
		{Nanos: 1, Retain: true, Topic: "a/b", Payload: []byte{0, 0xff}}, {Nanos: -1, Topic: "c", Payload: []byte{}},
	}
	if got, err := telemetry.DecodeMessages([]byte(storedMessages)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if got := telemetry.AppendMessage(telemetry.AppendMessage(nil, want[0]), want[1]); string(got) != storedMessages {
		t.Errorf("encoded %q", got)
	}
	for name, batch := range map[string][]byte{
		"truncated": []byte(storedMessages[:8]), "too many": make([]byte, 4*(telemetry.MaxItems+1)),
	} {
		if _, err := telemetry.DecodeMessages(batch); !errors.Is(err, telemetry.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzDecodeMessages(f *testing.F) {
	f.Add([]byte(storedMessages))
	f.Fuzz(func(t *testing.T, batch []byte) {
		messages, err := telemetry.DecodeMessages(batch)
		if err != nil {
			return
		}
		var encoded []byte
		for _, m := range messages {
			encoded = telemetry.AppendMessage(encoded, m)
		}
		again, err := telemetry.DecodeMessages(encoded)
		if err != nil || !reflect.DeepEqual(again, messages) || len(encoded) > len(batch) {
			t.Errorf("%+v became %+v, %v", messages, again, err)
		}
	})
}
