package hubclient

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
)

// RolloutFailures returns a rollout's failures at the sites that the user may view.
func (c *Client) RolloutFailures(ctx context.Context, name string) (hubapi.RolloutFailures, error) {
	return call[hubapi.RolloutFailures](ctx, c, http.MethodGet, "/v1/rollouts/"+url.PathEscape(name)+"/failures", nil)
}

// RolloutImages returns the images that a rollout changes.
func (c *Client) RolloutImages(ctx context.Context, name string) ([]hubapi.AppImageChange, error) {
	return items[hubapi.AppImageChange](ctx, c, "/v1/rollouts/"+url.PathEscape(name)+"/images")
}

// FailureLog fetches the log lines that a site has kept of an app's failure.
func (c *Client) FailureLog(ctx context.Context, app string, site hubapi.FailedSite) (failurelog.Excerpt, error) {
	query := url.Values{"site": {site.Name}, "app": {app}, "bundle": {string(site.Bundle)}, "at": {site.At.Format(time.RFC3339)}}
	return call[failurelog.Excerpt](ctx, c, http.MethodGet, "/v1/rollouts/failure-log?"+query.Encode(), nil)
}
