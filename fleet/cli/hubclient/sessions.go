package hubclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

// openTimeout lets the hub try several of a site's connections.
const openTimeout = 90 * time.Second

// OpenSession opens a shell, a tunnel or a reboot. ctx bounds the opening only.
func (c *Client) OpenSession(ctx context.Context, site string, r session.Request) (*stream.Conn, error) {
	r.For = cmp.Or(r.For, session.DefaultLifetime)
	if err := r.Check(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	conn, err := c.dial(ctx, "/v1/sites/"+url.PathEscape(site)+"/session", r.Header())
	if err == nil {
		conn.KeepAlive(session.PingEvery, session.PingTimeout)
	}
	return conn, err
}

// dial opens a stream, and adds a remedy to the errors that the hub has not explained.
func (c *Client) dial(ctx context.Context, path string, header http.Header) (*stream.Conn, error) {
	conn, err := stream.Dial(ctx, cmp.Or(c.http.Transport, http.DefaultTransport), c.host+path, header)
	switch refused := new(stream.RefusedError); {
	case err == nil:
	case !errors.As(err, &refused):
		err = c.unreachable(err)
	case refused.Detail == fmt.Sprintf("%d %s", refused.Status, http.StatusText(refused.Status)): // not the hub's own refusal
		err = remedy.Wrap(fmt.Errorf("the hub answers %w", err), "upgrade the hub, and let proxies before it pass WebSockets")
	}
	return conn, err
}

// DialSite returns a TCP connection to r.Target, as dialled from r.Node or else from any server of the site.
func (c *Client) DialSite(ctx context.Context, site string, r session.Request) (net.Conn, error) {
	r.Kind = session.Tunnel
	conn, err := c.OpenSession(ctx, site, r)
	if err != nil {
		return nil, err
	}
	return conn, nil
}
