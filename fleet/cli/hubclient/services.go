package hubclient

import (
	"context"
	"time"

	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/internal/stream"
)

// DialService connects to a Service that a site exports to the hub's side. ctx bounds the opening only.
func (c *Client) DialService(ctx context.Context, target flow.Target) (*stream.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout) // the hub gives up on a site much sooner
	defer cancel()
	conn, err := c.dial(ctx, target.Path(), nil)
	if err == nil {
		conn.KeepAlive(20*time.Second, time.Minute) // load balancers drop idle connections
	}
	return conn, err
}
