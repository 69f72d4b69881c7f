package rolloutctl

import (
	"context"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
)

// Regions continues a rollout beyond the hub's own sites.
type Regions interface {
	// Extend turns the status at the hub's own sites into that of the fleet: a rollout is done only when the regions are.
	Extend(ctx context.Context, r *assignment.Rollout, step *assignment.Step) error
	// AddWaves appends a wave for each turn of regions to the status that users see.
	AddWaves(rollout string, st *api.RolloutStatus)
}
