package gauge

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// AwaitQuiet waits until the machine has little else to do: a start that shares its cores tells nothing.
func AwaitQuiet(ctx context.Context) error { return AwaitQuietBelow(ctx, 0.05) }

// AwaitQuietBelow is AwaitQuiet for a subject that is never idle. enough is a share of the machine.
func AwaitQuietBelow(ctx context.Context, enough float64) error {
	for began := time.Now(); ; {
		busy0, all0 := machineTime()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(2 * time.Second):
		}
		busy1, all1 := machineTime()
		share := (busy1 - busy0) / (all1 - all0)
		if share < enough {
			return nil
		}
		if time.Since(began) > 5*time.Minute {
			return fmt.Errorf("the machine is not quiet: something else uses %.0f %% of it", 100*share)
		}
	}
}

// machineTime is what all cores have spent working, and in all, in ticks. Time that a hypervisor gave to others counts as work.
func machineTime() (busy, all float64) {
	data, _ := os.ReadFile("/proc/stat")
	first, _, _ := strings.Cut(string(data), "\n")
	for i, field := range strings.Fields(first) {
		v, _ := strconv.ParseFloat(field, 64) // the first is the line's name
		if i == 9 {                           // guests, counted as user time already
			break
		}
		all += v
		if i != 4 && i != 5 { // idle, waiting for the disk
			busy += v
		}
	}
	return busy, all
}
