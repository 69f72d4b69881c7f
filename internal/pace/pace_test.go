package pace_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/pace"
)

func TestReserve(t *testing.T) {
	var limiter pace.Limiter
	now := time.Now()
	for _, step := range []struct {
		name        string
		idle, pause time.Duration
		perSecond   int64
	}{
		{"no limit", 0, 0, 0},
		{"more than the burst", 0, 8 * time.Second, 1000},
		{"a second transfer queues", 0, 16 * time.Second, 1000},
		{"a higher rate applies to the queue", 0, 3 * time.Second, 8000},
		{"an idle hour saves only 50 ms", time.Hour, 950 * time.Millisecond, 8000},
		{"the lowest rate", time.Hour, 7999 * time.Second, 1},
	} {
		now = now.Add(step.idle)
		if got := limiter.Reserve(now, 8000, step.perSecond).Round(time.Millisecond); got != step.pause {
			t.Errorf("%s: pause %s, want %s", step.name, got, step.pause)
		}
	}
}
