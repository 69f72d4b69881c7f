package hubclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/internal/availability"
	"github.com/atollhq/atoll/fleet/internal/timeline"
)

// History returns a page of a site's timeline. The query takes since, kind, limit and continue.
func (c *Client) History(ctx context.Context, site string, query url.Values) (timeline.Page, error) {
	return call[timeline.Page](ctx, c, http.MethodGet, "/v1/history/sites/"+url.PathEscape(site)+"?"+query.Encode(), nil)
}

// Availability returns how long the user's sites could not trade. The query takes since, until, by, selector and site.
func (c *Client) Availability(ctx context.Context, query url.Values) (availability.Report, error) {
	return call[availability.Report](ctx, c, http.MethodGet, "/v1/history/availability?"+query.Encode(), nil)
}
