package hubclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
)

// SteerRun holds, resumes or cancels a run.
func (c *Client) SteerRun(ctx context.Context, name, action string, q runapi.Steer) (runapi.Run, error) {
	return call[runapi.Run](ctx, c, http.MethodPost, runPath(name)+"/"+action, q)
}

// FindAlerts lists the firing alerts that the user may see and that a query takes.
func (c *Client) FindAlerts(ctx context.Context, q alertapi.Query) (alertapi.List, error) {
	query := q.Values().Encode()
	if query == "" {
		return c.Alerts(ctx)
	}
	return call[alertapi.List](ctx, c, http.MethodGet, "/v1/alerts?"+query, nil)
}

// AcknowledgeAlert acknowledges an alert's problems at the sites that a query takes.
func (c *Client) AcknowledgeAlert(ctx context.Context, id string, q alertapi.Query, reason string) (alertapi.Alert, error) {
	path := "/v1/alerts/" + url.PathEscape(id) + "/acknowledge?" + q.Values().Encode()
	return call[alertapi.Alert](ctx, c, http.MethodPost, path, alertapi.Acknowledge{Reason: reason})
}
