package hubclient

import (
	"context"
	"net/http"

	"github.com/atollhq/atoll/fleet/api/hubapi"
)

// HubRekey returns the state of the hub's latest rekey.
func (c *Client) HubRekey(ctx context.Context) (hubapi.HubRekey, error) {
	return call[hubapi.HubRekey](ctx, c, http.MethodGet, hubapi.HubRekeyPath, nil)
}

// StepHubRekey takes a step of the hub's rekey. The latest step can be repeated.
func (c *Client) StepHubRekey(ctx context.Context, step hubapi.HubRekeyStep) (hubapi.HubRekey, error) {
	return call[hubapi.HubRekey](ctx, c, http.MethodPost, hubapi.HubRekeyPath, step)
}
