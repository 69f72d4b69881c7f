package render

import (
	"context"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/fleet/render/unpack"
	"github.com/atollhq/atoll/fleet/render/worker"
	"github.com/atollhq/atoll/internal/remedy"
)

// Unpack is an unpack.Runner. Nil Workers unpack in this process.
func (ws *Workers) Unpack(ctx context.Context, job unpack.Job) error {
	if ws == nil {
		return job.Run()
	}
	// A rendering waits for its downloads to be unpacked, so these jobs cannot share its queue.
	select {
	case ws.unpacking <- struct{}{}:
		defer func() { <-ws.unpacking }()
	case <-ctx.Done():
		return ctx.Err()
	}
	all := stepsInAll * ws.limits.StepTime
	_, err := ws.pool.Run(ctx, job, worker.Limits{MemoryBytes: ws.limits.MemoryBytes, Step: all, Total: all})
	if errors.Is(err, worker.ErrTooMuch) {
		return remedy.Wrap(fmt.Errorf("unpacking %w", err),
			"pack fewer files, with the default compression; the hub's --render-timeout and --render-memory set the limits")
	}
	return err
}
