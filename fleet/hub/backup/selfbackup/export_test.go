package selfbackup

import (
	"context"

	"github.com/atollhq/atoll/fleet/internal/objects"
)

// Lock makes the destination of s refuse deletions while locked is true.
func Lock(s *Service, locked *bool) { s.dest.Store = retaining{s.dest.Store, locked} }

type retaining struct {
	objects.Store
	locked *bool
}

func (r retaining) Remove(ctx context.Context, key string) error {
	if *r.locked {
		return objects.ErrLocked
	}
	return r.Store.Remove(ctx, key)
}
