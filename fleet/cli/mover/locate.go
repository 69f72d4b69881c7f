package mover

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/remedy"
)

// Locate returns the hub that a site moves from: the user's own, or one of its regions. to is the new hub.
//
// It asks the hubs, and does not rely on the parent's row of the site, since two regions list a site during its move.
// Without any hub that has the site it returns the user's own, so that Run reports a finished move or an unknown site.
func Locate(ctx context.Context, hub *hubclient.Client, site string, to hubclient.MoveEnd) (hubclient.MoveEnd, error) {
	own := hub.MoveEnd("", site)
	has := func(e hubclient.MoveEnd) (bool, error) {
		if e.URL() == to.URL() {
			return false, nil
		}
		st, err := e.State(ctx)
		expected := st.Arrival != nil && !st.Arrival.Arrived
		return st.Departure != nil || (st.Site != nil && !expected), err
	}
	if found, err := has(own); found || err != nil {
		return own, err
	}
	names, _ := hub.RegionNames(ctx) // a hub that cannot list regions has none that the user could move a site from
	var holders []string
	var unreachable error
	for _, name := range names {
		if found, err := has(hub.MoveEnd(name, site)); err != nil {
			unreachable = errors.Join(unreachable, fmt.Errorf("region %s: %w", name, err))
		} else if found {
			holders = append(holders, name)
		}
	}
	switch {
	case len(holders) > 1:
		slices.Sort(holders)
		return own, remedy.Wrap(fmt.Errorf("the regions %v each have a site named %s", holders, site), "choose one with --from")
	case len(holders) == 1:
		return hub.MoveEnd(holders[0], site), nil
	case unreachable != nil:
		return own, remedy.Instead(fmt.Errorf("find the hub of %s: %w", site, unreachable), "wait for that region, or name the site's hub with --from")
	}
	return own, nil
}
