package rolloutstore

import (
	"context"
	"errors"
	"math"

	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/sites"
)

// History reads all rollouts, without their members. It first adopts those that a hub before 0.5 has left as the newest.
// Only the leader may call it. releaseBefore is catalog.Catalog.Before.
func (s *Store) History(ctx context.Context, releaseBefore func(number int64) string) (*history.History, error) {
	rollouts, err := s.List(ctx)
	if err != nil {
		return nil, err
	}
	legacy := ""
	if len(rollouts) > 0 {
		legacy = releaseBefore(rollouts[len(rollouts)-1].Number)
	}
	h := history.New(rollouts, legacy)
	unadopted := h.Unadopted()
	if len(unadopted) == 0 {
		return h, nil
	}
	if releaseBefore(math.MaxInt64) == "" { // every undo would seem to be to a missing release
		return nil, errors.New("the hub has not loaded its releases yet: try again")
	}
	changes := make([]*history.Change, len(unadopted))
	for i, r := range unadopted {
		changes[i], err = s.adopt(ctx, h, r)
		if err != nil {
			return nil, err
		}
	}
	for i, r := range unadopted {
		r.Change = changes[i]
	}
	return history.New(rollouts, legacy), nil
}

func (s *Store) adopt(ctx context.Context, h *history.History, r *history.Rollout) (*history.Change, error) {
	members, err := s.members(ctx, r)
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return nil, err
	}
	var apps []string
	for _, name := range []string{r.Spec.Release, r.Target()} {
		release, err := s.Objects.Release(ctx, name)
		if errors.Is(err, sites.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, app := range release.Spec.Apps {
			apps = append(apps, app.Name)
		}
	}
	hasRegions := len(r.Status.Waves) > len(r.Policy.Waves) // a parent appends a wave for each turn of regions
	change := h.Adopt(r, members, apps, hasRegions)
	return change, s.WriteChange(ctx, r.Name, change)
}
