package hub

import (
	"context"

	"github.com/atollhq/atoll/fleet/hub/rollout/rolloutstore"
)

// CollectReleases is release.Publisher.CollectReleases.
func (h *Hub) CollectReleases(ctx context.Context, keep int) (int, error) {
	return h.parts.releases.CollectReleases(ctx, keep)
}

// RolloutStore returns a new store, which has cached nothing yet.
func (h *Hub) RolloutStore() *rolloutstore.Store {
	return h.releaseConfig(h.parts, h.parts.sources).Rollouts
}
