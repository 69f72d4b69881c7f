package hubclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/internal/stream"
	"github.com/atollhq/atoll/pkg/remedy"
)

// DialService connects to a Service that a site exports to the hub's side. ctx bounds the opening only.
func (c *Client) DialService(ctx context.Context, target flow.Target) (*stream.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout) // the hub gives up on a site much sooner
	defer cancel()
	conn, err := stream.Dial(ctx, cmp.Or(c.http.Transport, http.DefaultTransport), c.host+target.Path(), nil)
	switch refused := new(stream.RefusedError); {
	case err == nil:
		conn.KeepAlive(20*time.Second, time.Minute) // load balancers drop idle connections
	case !errors.As(err, &refused):
		err = remedy.Wrap(fmt.Errorf("contact the hub: %w", err), "check that %s can be reached from here", c.host)
	case refused.Detail == fmt.Sprintf("%d %s", refused.Status, http.StatusText(refused.Status)): // not the hub's own refusal
		err = remedy.Wrap(fmt.Errorf("the hub answers %w", err), "upgrade the hub, and let proxies before it pass WebSockets")
	}
	return conn, err
}
