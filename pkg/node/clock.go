package node

import (
	"context"
	"fmt"
	"time"

	"github.com/atollhq/atoll/pkg/run"
)

// kube-apiserver calls itself with a certificate that it makes at its start, good from an hour before until three years after, and cannot renew.
// The limits leave room for the time between our start and its own.
const (
	loopbackBefore = 55 * time.Minute
	loopbackAfter  = (3*365 - 7) * 24 * time.Hour
)

// largestJump is how far the clock may be set at once while a server runs. Beyond it, all that was made since the start is of a wrong time.
const largestJump = 30 * 24 * time.Hour

// clockWatch fails, so that the process is started again, when the clock is set by more than largestJump, or stays outside the time in which the
// API server can call itself: a box that began in 1970, or in a local time east of Greenwich, and was put right. Pods do not notice.
// now is the wall clock; it is compared with the time that has really passed.
func clockWatch(now func() time.Time, every time.Duration) run.Component {
	return run.Func("clock", func(ctx context.Context, ready func()) error {
		ready()
		began := now().Round(0)
		looked, wall, wasOutside := time.Now(), began, false
		tick := time.NewTicker(every)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-tick.C:
			}
			expected := wall.Add(time.Since(looked))
			looked, wall = time.Now(), now().Round(0)
			if off := wall.Sub(expected); off.Abs() > largestJump {
				return fmt.Errorf("the clock was set by %s: starting again with certificates for the new time", off.Round(time.Hour))
			}
			outside := wall.Before(began.Add(-loopbackBefore)) || wall.After(began.Add(loopbackAfter))
			if outside && wasOutside {
				return fmt.Errorf("the clock says %s, and said %s at the start: starting again with certificates for the new time",
					wall.UTC().Format(time.RFC3339), began.UTC().Format(time.RFC3339))
			}
			wasOutside = outside
		}
	})
}
