package health

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/run"
)

// loopbackAfter ends a week before the certificate with which kube-apiserver calls itself, and which it cannot renew.
const loopbackAfter = (3*365 - 7) * 24 * time.Hour

// maxBack is how far the clock may fall behind a time that it has shown. Until it has caught up, the tokens of pods and
// controllers are not valid yet, and the kubelet does not probe the containers that it has seen start. Only a new process
// drops those tokens and times.
const maxBack = 3 * time.Minute

// maxJump is the largest clock step that a running node tolerates. After a larger one, everything created since the
// start carries a wrong time.
const maxJump = 30 * 24 * time.Hour

// ClockWatch returns a component that fails, and so restarts the process, when the clock is stepped by more than
// maxJump, stays more than maxBack behind, or outlasts the API server's loopback certificate. That happens when a machine
// boots in 1970, or with local time taken for UTC, and is then corrected. Pods keep running. now is the wall clock, which
// is compared with monotonic time.
func ClockWatch(now func() time.Time, every time.Duration) run.Component {
	return run.Func("clock", func(ctx context.Context, ready func()) error {
		ready()
		began := now().Round(0)
		checked, wall, latest, wasOutside := time.Now(), began, began, false
		for range loop.Every(ctx, every) {
			expected := wall.Add(time.Since(checked))
			checked, wall = time.Now(), now().Round(0)
			if off := wall.Sub(expected); off.Abs() > maxJump {
				return fmt.Errorf("the clock was set by %s: starting again with certificates for the new time", off.Round(time.Hour))
			}
			// A time counts once two looks agree that it was reached.
			if reached := slices.MinFunc([]time.Time{wall, expected}, time.Time.Compare); reached.After(latest) {
				latest = reached
			}
			outside := wall.Before(latest.Add(-maxBack)) || wall.After(began.Add(loopbackAfter))
			if outside && wasOutside {
				return fmt.Errorf("the clock says %s, after %s at the start and %s at the latest: starting again with certificates and tokens for the new time",
					wall.UTC().Format(time.RFC3339), began.UTC().Format(time.RFC3339), latest.UTC().Format(time.RFC3339))
			}
			wasOutside = outside
		}
		return nil
	})
}
