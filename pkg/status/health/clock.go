package health

import (
	"context"
	"fmt"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/run"
)

// kube-apiserver calls itself with a certificate that it creates at startup and cannot renew, valid from an hour before
// until three years after. These limits leave a margin for the time between the node's start and the API server's.
const (
	loopbackBefore = 55 * time.Minute
	loopbackAfter  = (3*365 - 7) * 24 * time.Hour
)

// maxJump is the largest clock step that a running server tolerates. After a larger one, everything created since the
// start carries a wrong time.
const maxJump = 30 * 24 * time.Hour

// ClockWatch returns a component that fails, and so restarts the process, when the clock is stepped by more than
// maxJump or stays outside the validity of the API server's loopback certificate. That happens when a machine boots in
// 1970, or with local time taken for UTC, and is then corrected. Pods keep running. now is the wall clock, which is
// compared with monotonic time.
func ClockWatch(now func() time.Time, every time.Duration) run.Component {
	return run.Func("clock", func(ctx context.Context, ready func()) error {
		ready()
		began := now().Round(0)
		checked, wall, wasOutside := time.Now(), began, false
		for range loop.Every(ctx, every) {
			expected := wall.Add(time.Since(checked))
			checked, wall = time.Now(), now().Round(0)
			if off := wall.Sub(expected); off.Abs() > maxJump {
				return fmt.Errorf("the clock was set by %s: starting again with certificates for the new time", off.Round(time.Hour))
			}
			outside := wall.Before(began.Add(-loopbackBefore)) || wall.After(began.Add(loopbackAfter))
			if outside && wasOutside {
				return fmt.Errorf("the clock says %s, and said %s at the start: starting again with certificates for the new time",
					wall.UTC().Format(time.RFC3339), began.UTC().Format(time.RFC3339))
			}
			wasOutside = outside
		}
		return nil
	})
}
