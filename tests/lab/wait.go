package lab

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/tests/pressure"
)

const (
	// maxSlowdown keeps a test that hangs from waiting for hours on a busy machine.
	maxSlowdown = 8
	loadEvery   = time.Second
)

// slowdown is how many times longer work takes now than on an idle machine: the number of tasks for each core.
func slowdown() float64 { return min(maxSlowdown, max(1, pressure.Load()/float64(runtime.NumCPU()))) }

// Stretch converts a duration for an idle machine by the present load. Use it for a timeout that must be known in
// advance, and Deadline for all others.
func Stretch(d time.Duration) time.Duration { return time.Duration(float64(d) * slowdown()) }

// Deadline returns a context for a step that takes at most d on an idle machine. The load is read every second, and a
// second under load counts for less. The context's cause names the step, and has the CPU and disk pressure meanwhile.
func Deadline(parent context.Context, d time.Duration, what string) (context.Context, context.CancelFunc) {
	return deadline(parent, d, what, slowdown)
}

func deadline(
	parent context.Context, d time.Duration, what string, slowdown func() float64,
) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	began, before := time.Now(), pressure.Read()
	go func() {
		// A sleep counts for what was asked, so the time in which the whole machine stood still does not count.
		for left := d; left > 0; {
			factor := slowdown()
			step := min(left, time.Duration(float64(loadEvery)/factor))
			if !retry.Sleep(ctx, time.Duration(float64(step)*factor)) {
				return
			}
			left -= step
		}
		cancel(fmt.Errorf("%s took longer than %s (%s on an idle machine; %s)",
			what, time.Since(began).Round(time.Second), d, pressure.Read().Since(before)))
	}()
	return ctx, func() { cancel(nil) }
}

// FinalError is a check's finding that waiting cannot change. It ends Poll at once.
type FinalError interface {
	error
	Final()
}

// Poll calls check, paced by Pause, until check returns nil or a FinalError. When ctx ends first, the error has the
// context's cause and the last finding.
func Poll(ctx context.Context, check func(context.Context) error) error {
	var last error
	for began := time.Now(); ; {
		asked := time.Now()
		err := check(ctx)
		if _, final := errors.AsType[FinalError](err); err == nil || final {
			return err
		}
		if last == nil || ctx.Err() == nil { // an interrupted check says only that it was interrupted
			last = err
		}
		if ctx.Err() != nil || !retry.Sleep(ctx, Pause(time.Since(began), time.Since(asked))) {
			return fmt.Errorf("%w; last seen: %w", context.Cause(ctx), last)
		}
	}
}
