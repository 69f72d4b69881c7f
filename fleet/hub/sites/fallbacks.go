package sites

import (
	"context"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// FallbackBundles returns the bundles that sites run in place of the assigned ones, as after a rollback. A restore of
// such a site needs them and their images.
func (s *Store) FallbackBundles(ctx context.Context) (map[wire.Digest]bool, error) {
	bundles := map[wire.Digest]bool{}
	err := s.VisitSeats(ctx, nil, func(seat *Seat) {
		for _, state := range seat.States {
			if state.Bundle != state.Wanted && state.Bundle.Valid() {
				bundles[state.Bundle] = true
			}
		}
	})
	return bundles, err
}
