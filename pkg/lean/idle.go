package lean

import (
	"context"
	"log/slog"
	"runtime/debug"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/run"
)

const (
	// idlePercent replaces percent on an idle node. Such a node allocates so little that collecting twice as often
	// costs less CPU than the 25 MiB of garbage are worth.
	idlePercent = 15
	// idleWindow is long enough for a single collection not to count as work.
	idleWindow = 10 * time.Second
	// idleWindows is how many quiet windows in a row make a node idle.
	idleWindows = 6
)

// NewIdle returns the component that shrinks a node once a burst of work, such as a rollout, is over.
func NewIdle(log *slog.Logger) run.Component {
	return run.Func("idle-memory", func(ctx context.Context, ready func()) error {
		ready()
		var state idleState
		used, at, window := cpuTime(), time.Now(), 0
		for range loop.Every(ctx, idleWindow) {
			window++
			next := state.after(float64(cpuTime()-used) / float64(time.Since(at)))
			var err error
			switch {
			case next.idle() && !state.idle():
				debug.SetGCPercent(idlePercent)
				err = Give()
			case !next.idle() && state.idle():
				debug.SetGCPercent(percent)
			case next.idle() && window%idleWindows == 0:
				err = unmapBinary() // code that runs once in minutes would otherwise stay mapped
			}
			if err != nil {
				log.Debug("memory not given back", "err", err)
			}
			state, used, at = next, cpuTime(), time.Now()
		}
		return nil
	})
}

// idleState counts consecutive quiet windows, up to idleWindows.
type idleState int

func (s idleState) idle() bool { return s == idleWindows }

// after returns the state that follows a window in which the process used that share of one core.
func (s idleState) after(share float64) idleState {
	switch {
	case s.idle() && share <= busyShare:
		return s
	case share < idleShare:
		return s + 1
	}
	return 0
}
