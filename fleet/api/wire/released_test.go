package wire_test

import (
	"bytes"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// Every field is set, with values that DecodeBundle would refuse.
func TestBundleOfARelease(t *testing.T) {
	stored := releasedtest.Read(t, "993c5ade/hub/bundle.json")
	var b wire.Bundle
	checktest.NoError(t, wire.Unmarshal(stored, &b))
	if again := checktest.Must(wire.Canonical(b)); !bytes.Equal(again, stored) {
		t.Errorf("the bundle has another digest:\n%s\nwas:\n%s", again, stored)
	}
}
