package loop_test

import (
	"testing"

	"github.com/atollhq/atoll/internal/loop"
)

func TestGate(t *testing.T) {
	var gate loop.Gate
	for i, step := range []struct {
		signals int
		due     bool
	}{{0, true}, {0, true}, {2, true}, {0, false}, {1, true}, {0, false}} {
		for range step.signals {
			gate.Signal()
		}
		if got := gate.Due(); got != step.due {
			t.Errorf("round %d: due is %v", i, got)
		}
	}
}
