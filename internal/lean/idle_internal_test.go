package lean

import (
	"slices"
	"testing"
)

func TestIdleState(t *testing.T) {
	quiet := slices.Repeat([]float64{0.03}, idleWindows)
	for _, row := range []struct {
		name   string
		shares []float64
		want   bool
	}{
		{"a quiet minute", quiet, true},
		{"less than a minute", quiet[1:], false},
		{"a long quiet time", slices.Repeat(quiet, 3), true},
		{"some work restarts the count", slices.Concat(quiet[1:], []float64{0.2}, quiet[1:]), false},
		{"some work does not end idleness", slices.Concat(quiet, []float64{0.2}), true},
		{"a burst ends it", slices.Concat(quiet, []float64{0.6}), false},
	} {
		var state idleState
		for _, share := range row.shares {
			state = state.after(share)
		}
		if state.idle() != row.want {
			t.Errorf("%s: idle is %v", row.name, state.idle())
		}
	}
}

func TestCollectorFollowsAllocation(t *testing.T) {
	for allocatedMiB, want := range map[uint64]int{0: idlePercent, 60: idlePercent, 120: 24, 500: percent} {
		if got := percentFor(allocatedMiB<<20, 100<<20); got != want {
			t.Errorf("%d MiB a minute: %d %%, want %d", allocatedMiB, got, want)
		}
	}
}
