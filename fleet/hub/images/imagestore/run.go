package imagestore

import (
	"context"
	"errors"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// firstCollection leaves a new leader time to load its releases, and clients time to finish the pushes whose leases
	// were lost with the old one.
	firstCollection = 10 * time.Minute
	collectEvery    = time.Hour
	collectTimeout  = 30 * time.Minute
	cleanEvery      = 10 * time.Minute
)

// RunCollector collects until ctx ends. It runs on the leader.
func (s *Store) RunCollector(ctx context.Context, ready func()) error {
	ready()
	for wait := firstCollection; retry.Sleep(ctx, wait); wait = collectEvery {
		limited, cancel := context.WithTimeout(ctx, collectTimeout)
		usage, err := s.Collect(limited, time.Now())
		cancel()
		if err != nil && ctx.Err() == nil && !errors.Is(err, ErrNoStorage) {
			s.cfg.Log.Error("unused images were not collected", "err", err)
		}
		if usage.RemovedBytes > 0 {
			s.cfg.Log.Info("unused images collected", "bytes", usage.RemovedBytes, "remaining", usage.Bytes)
		}
		if n := len(usage.Missing); n > 0 {
			s.cfg.Log.Error("releases name images that the hub lacks; push them again", "count", n, "digests", usage.Missing[:min(n, 10)])
		}
	}
	return nil
}

// RunCleaner reports a backend that does not work, and removes abandoned uploads until ctx ends. It runs on every
// replica.
func (s *Store) RunCleaner(ctx context.Context, ready func()) error {
	ready()
	if err := s.Check(ctx); err != nil && ctx.Err() == nil {
		s.cfg.Log.Warn("the hub cannot store images", "err", err, "try", remedy.Of(err))
	}
	for wait := time.Duration(0); retry.Sleep(ctx, wait); wait = cleanEvery {
		s.leases.expire(time.Now().Add(-Grace)) // for replicas that never collect; too old to matter to a running collection
		if err := s.RemoveAbandoned(ctx, time.Now()); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("abandoned uploads were not removed", "err", err)
		}
	}
	return nil
}
