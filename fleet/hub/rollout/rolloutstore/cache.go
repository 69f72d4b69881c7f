package rolloutstore

import (
	"context"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// maxGets is how many changed rollouts are cheaper to get one by one than to list with all others.
const maxGets = 16

// snapshot holds the rollouts of one moment by name. Nobody changes a snapshot or its objects.
type snapshot map[string]*api.Rollout

// currentObjects returns what a list would, without managed fields. Every push reads the hundred rollouts several times
// and changes only a few, so only the changed ones are fetched. An informer would not do, because it cannot tell
// whether it has seen the latest hold or undo.
func (s *Store) currentObjects(ctx context.Context) ([]*api.Rollout, error) {
	current := s.refresh(ctx)
	if current == nil {
		list, err := s.listObjects(ctx)
		if err != nil {
			return nil, err
		}
		current = snapshot{}
		for _, o := range list {
			o.ManagedFields = nil
			current[o.Name] = &o
		}
	}
	s.last.Store(&current)
	copies := make([]*api.Rollout, 0, len(current))
	for _, name := range slices.Sorted(maps.Keys(current)) {
		copies = append(copies, current[name].DeepCopy())
	}
	return copies, nil
}

// refresh returns the last snapshot with the changes since. After any problem it returns nil, and the caller lists all
// rollouts, which reports an error that lasts.
func (s *Store) refresh(ctx context.Context) snapshot {
	last := s.last.Load()
	if last == nil || s.Versions == nil {
		return nil
	}
	versions, err := s.Versions(ctx)
	if err != nil || len(versions) == 0 { // --api-arg may have moved the objects elsewhere
		return nil
	}
	current, changed := make(snapshot, len(versions)), []string(nil)
	for name, version := range versions {
		current[name] = (*last)[name]
		if current[name] == nil || current[name].ResourceVersion != version {
			changed = append(changed, name)
		}
	}
	if len(changed) > maxGets {
		return nil
	}
	for _, name := range changed {
		o, err := kinds.Get[api.Rollout](ctx, s.Objects, name)
		// The rollout has changed again since the versions were read, and the snapshot would mix two moments.
		if err != nil || o.ResourceVersion != versions[name] {
			return nil
		}
		o.ManagedFields = nil
		current[name] = o
	}
	return current
}
