package sites

import (
	"context"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// ServerVerdict stores the verdict of a server that has no leader. It is dropped while the site is connected: that
// server is then cut off from the others, and their leader knows better. Errors: ErrNotFound.
func (s *Store) ServerVerdict(ctx context.Context, site string, v *wire.ServerVerdict) error {
	return s.Modify(ctx, site, func(o *api.Site) (bool, error) {
		st := &o.Status
		if st.Phase != api.PhaseAway {
			return false, nil
		}
		st.TakeTrade(v.Trade, v.Node, s.now())
		st.LastSeen, st.Uplink = st.Trade.HeardAt, "the site has no working leader; its server "+v.Node+" has reached the hub"
		return true, nil
	})
}
