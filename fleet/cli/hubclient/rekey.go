package hubclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/link/siterekey"
)

func rekeyPath(site string) string { return "/v1/sites/" + url.PathEscape(site) + "/rekey" }

// OrderRekey orders a rekey, or returns the one that the same request has ordered.
func (c *Client) OrderRekey(ctx context.Context, site string, r siterekey.Request) (hubapi.Rekey, error) {
	return call[hubapi.Rekey](ctx, c, http.MethodPost, rekeyPath(site), r)
}

// Rekey returns the state of a site's latest rekey.
func (c *Client) Rekey(ctx context.Context, site string) (siterekey.Status, error) {
	return call[siterekey.Status](ctx, c, http.MethodGet, rekeyPath(site), nil)
}
