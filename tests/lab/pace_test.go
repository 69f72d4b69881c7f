package lab_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
)

func TestPause(t *testing.T) {
	const ms = time.Millisecond
	for _, row := range []struct {
		name               string
		waited, cost, want time.Duration
	}{
		{"a cheap check stays frequent", time.Minute, 2 * ms, 100 * ms},
		{"a short wait is hardly prolonged", 800 * ms, 250 * ms, 200 * ms},
		{"a process runs a fifth of the time", time.Minute, 250 * ms, time.Second},
		{"a check that timed out is repeated soon", time.Minute, 30 * time.Second, 2 * time.Second},
	} {
		if got := lab.Pause(row.waited, row.cost); got != row.want {
			t.Errorf("%s: the pause is %s, want %s", row.name, got, row.want)
		}
	}
}
