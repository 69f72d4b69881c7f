package hubclient

import (
	"context"
	"errors"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/internal/remedy"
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
	list, err := call[alertapi.List](ctx, c, http.MethodGet, "/v1/alerts?"+query, nil)
	if err == nil && !list.Filtered {
		err = remedy.Wrap(errors.New("the hub is too old to filter alerts"), "upgrade the hub, or leave out the filters")
	}
	return list, err
}

// AcknowledgeAlert acknowledges an alert's problems at the sites that a query takes.
func (c *Client) AcknowledgeAlert(ctx context.Context, id string, q alertapi.Query, reason string) (alertapi.Alert, error) {
	path := "/v1/alerts/" + url.PathEscape(id) + "/acknowledge?" + q.Values().Encode()
	return call[alertapi.Alert](ctx, c, http.MethodPost, path, alertapi.Acknowledge{Reason: reason})
}

// Reopen returns the name under which a team's finished rollout can be undone.
func (c *Client) Reopen(ctx context.Context, rollout string) (string, error) {
	answer, err := call[hubapi.Reopened](ctx, c, http.MethodPost, "/v1/rollouts/"+url.PathEscape(rollout)+"/reopen", nil)
	return answer.Rollout, err
}
