package hubclient

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
)

// AgentImage describes the image of the agent for adopted clusters. Its Reference is empty if the hub has none.
func (c *Client) AgentImage(ctx context.Context) (hubapi.AgentImage, error) {
	return call[hubapi.AgentImage](ctx, c, http.MethodGet, hubapi.PathAgentImage, nil)
}

// Adoption returns the apps that the hub would assign to a site, which need not exist.
func (c *Client) Adoption(ctx context.Context, site *api.Site) (hubapi.Adoption, error) {
	text, err := json.Marshal(site)
	if err != nil {
		return hubapi.Adoption{}, err
	}
	query := url.Values{"site": {site.Name}, hubapi.QueryAdopt: {string(text)}}
	return call[hubapi.Adoption](ctx, c, http.MethodGet, "/v1/releases/"+hubapi.Newest+"/rendered?"+query.Encode(), nil)
}
