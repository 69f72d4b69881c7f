package lean

import (
	"context"
	"log/slog"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/run"
)

const (
	// idlePercent replaces percent on an idle node. Such a node allocates so little that collecting twice as often
	// costs less CPU than the 25 MiB of garbage are worth.
	idlePercent = 15
	// idleCollections is how often a minute an idle node may collect at idlePercent. With dozens of pods, their probes
	// and statistics make so much garbage that collecting would take half of the node's CPU time.
	idleCollections = 5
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
		var before heap
		used, at, window := cpuTime(), time.Now(), 0
		for range loop.Every(ctx, idleWindow) {
			window++
			next := state.after(float64(cpuTime()-used) / float64(time.Since(at)))
			var err error
			if window%idleWindows == 0 {
				now := readHeap()
				if state.idle() {
					debug.SetGCPercent(percentFor(now.allocated-before.allocated, now.live))
				}
				before = now
			}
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

// heap is in bytes. allocated counts from the start, and live includes the stacks, as the collector's goal does.
type heap struct{ allocated, live uint64 }

func readHeap() heap {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(samples)
	return heap{samples[0].Value.Uint64(), samples[1].Value.Uint64() + samples[2].Value.Uint64()}
}

// percentFor returns the collector's setting for an idle node that allocates so many bytes a minute.
func percentFor(allocated, live uint64) int {
	return int(min(max(100*allocated/idleCollections/max(live, 1), idlePercent), percent))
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
