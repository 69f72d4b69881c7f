package apply

import (
	"context"
	"errors"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/internal/retry"
)

// blockedError says that an apply cannot go on until the cluster has finished something. The worker reports the reason
// and applies again until the app's deadline. Waiting inside the apply would hide the reason and hold back the next
// release.
type blockedError struct{ reason string }

func (e *blockedError) Error() string { return e.reason }

const (
	briefWait = 2 * time.Second // covers the usual case, which saves applying the app a second time
	briefPoll = 100 * time.Millisecond
)

// AwaitBriefly waits until pending returns no reason for any of the objects. After briefWait it returns the reason as a
// *blockedError.
func AwaitBriefly(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured,
	pending func(context.Context, *cluster.Cluster, *unstructured.Unstructured) (string, error),
) error {
	end := time.Now().Add(briefWait)
	for len(objects) > 0 {
		reason, err := pending(ctx, c, objects[0])
		switch {
		case err != nil:
			return err
		case reason == "":
			objects = objects[1:]
		case time.Now().After(end):
			return &blockedError{reason}
		case !retry.Sleep(ctx, briefPoll):
			return ctx.Err()
		}
	}
	return nil
}

// Blockage records since when the apply of a release has been blocked.
type Blockage struct {
	key   string // App.Key of the release
	since time.Time
}

// Tolerates takes the result of an apply, and reports whether it is a wait that has not reached its limit.
func (b *Blockage) Tolerates(err error, key string, limit time.Duration, now time.Time) bool {
	if err == nil {
		*b = Blockage{}
	}
	if _, blocked := errors.AsType[*blockedError](err); !blocked {
		return false
	}
	if b.key != key {
		*b = Blockage{key, now}
	}
	return now.Sub(b.since) <= limit
}
