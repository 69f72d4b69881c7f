package wire_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// A level 0 agent decodes the fields that it knows and resolves the variables before it applies anything.
func TestBundleThatNeedsACapabilityStopsALevelZeroSite(t *testing.T) {
	data, _, err := wire.Bundle{App: "pos", Requires: wire.CapabilityLifecycle}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	var old struct{ Variables map[string]wire.Variable }
	if err := wire.Unmarshal(data, &old); err != nil {
		t.Fatal(err)
	}
	if _, err := wire.Resolve(old.Variables, nil); err == nil || !strings.Contains(err.Error(), "upgrade") {
		t.Errorf("a level 0 site would apply the bundle: %v", err)
	}
	b, err := wire.DecodeBundle(data)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := wire.Resolve(b.Variables, nil); err != nil || b.Supported() != nil {
		t.Errorf("this binary refuses the bundle: %v, %v", err, b.Supported())
	}
	b.Requires = wire.Capability + 1
	if b.Supported() == nil {
		t.Error("a bundle of a later level is accepted")
	}
}
