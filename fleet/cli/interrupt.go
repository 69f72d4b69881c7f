package cli

import (
	"context"
	"fmt"
)

// interruptible runs work that may never look at ctx, such as a template, and returns as soon as ctx ends. The work
// then ends with the process, and the caller must not read what the work writes.
func interruptible(ctx context.Context, work func()) error {
	done := make(chan struct{})
	go func() {
		work()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return fmt.Errorf("stopped: %w", context.Cause(ctx))
	}
	return nil
}
