package gateway

import (
	"context"
	"errors"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/stream"
)

// dialRecovery uses a rescue channel only while the site has no channel of its own. That channel proves a quorum, which
// a server that is cut off on the LAN cannot see: recovering such a server would split the site.
func (g *Gateway) dialRecovery(ctx context.Context, site string, r session.Request, rows []rescueRow) (*stream.Conn, error) {
	var rescue []channelRoute
	r.Recovery.Alive, rescue = recoveryRoutes(site, r.Node, rows)
	path := wire.PathSessions + string(r.Kind)
	conn, err := g.dialFirst(ctx, g.routesTo(site), path, r.Header())
	if !errors.Is(err, channel.ErrOffline) {
		return conn, err
	}
	return g.dialFirst(ctx, rescue, path, r.Header())
}

// recoveryRoutes returns the site's servers that have a rescue channel, and the routes to node, or to all of them for "".
func recoveryRoutes(site, node string, rows []rescueRow) (alive []string, routes []channelRoute) {
	for _, row := range rows {
		if row.Site != site {
			continue
		}
		if !slices.Contains(alive, row.Node) {
			alive = append(alive, row.Node)
		}
		if node == "" || node == row.Node {
			routes = append(routes, row.route())
		}
	}
	return alive, routes
}
