package ship_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
)

// The tests of fleet/hub/telemetry/relay cover what a round does.
func TestRoundsFollowTheSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var interval, rounds atomic.Int64
		s := ship.New(ship.Config{
			Hub: ship.Hub{Online: func() bool { return true }}, Now: time.Now,
			Nodes: func() []string { rounds.Add(1); return nil },
			Settings: func() (telemetry.Settings, bool) {
				return telemetry.Settings{Interval: time.Duration(interval.Load())}, interval.Load() > 0
			},
		})
		go func() { _ = s.Run(t.Context(), func() {}) }()
		for _, step := range []struct {
			interval    time.Duration
			least, most int64
		}{{0, 0, 0}, {time.Minute, 26, 35}, {5 * time.Second, 355, 365}} {
			interval.Store(int64(step.interval))
			time.Sleep(time.Hour + time.Second)
			if n := rounds.Swap(0); n < step.least || n > step.most {
				t.Errorf("%d rounds in an hour with the interval %s", n, step.interval)
			}
		}
	})
}
