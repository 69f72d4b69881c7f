package rolloutstore

import (
	"context"
	"errors"
	"math"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Ledger reads all rollouts, without their members. After an upgrade from a hub before 0.5, it first converts the
// rollouts that can still be steered, so only the leader may call it. releaseBefore is catalog.Catalog.Before.
func (s *Store) Ledger(ctx context.Context, releaseBefore func(number int64) string) (*assignment.Ledger, error) {
	rollouts, err := s.List(ctx)
	if err != nil {
		return nil, err
	}
	preRollout := ""
	if len(rollouts) > 0 {
		preRollout = releaseBefore(rollouts[len(rollouts)-1].Number)
	}
	ledger := assignment.New(rollouts, preRollout)
	unconverted := ledger.Unconverted()
	if len(unconverted) == 0 {
		return ledger, nil
	}
	// Without the releases, every undo would seem to name a missing one, and the conversion would store that mistake.
	if releaseBefore(math.MaxInt64) == "" {
		return nil, errors.New("the hub has not loaded its releases yet: try again")
	}
	changes := make([]*assignment.Change, len(unconverted))
	for i, r := range unconverted {
		changes[i], err = s.convert(ctx, ledger, r)
		if err != nil {
			return nil, err
		}
	}
	for i, r := range unconverted {
		r.Change = changes[i]
	}
	return assignment.New(rollouts, preRollout), nil
}

func (s *Store) convert(ctx context.Context, ledger *assignment.Ledger, r *assignment.Rollout) (*assignment.Change, error) {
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
	change := ledger.Convert(r, members, apps, hasRegions)
	return change, s.WriteChange(ctx, r.Name, change)
}
