package hubclient

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
)

// RegionURL returns the address at which a parent relays requests to a region, or the parent's own if region is "".
func RegionURL(parent, region string) string {
	if region == "" {
		return parent
	}
	return strings.TrimSuffix(parent, "/") + regionPath(region)
}

func regionPath(name string) string { return regionapi.Path + "/" + url.PathEscape(name) }

// Regions lists the hub's regions, in the order of rollouts.
func (c *Client) Regions(ctx context.Context) ([]regionapi.Region, error) {
	return items[regionapi.Region](ctx, c, regionapi.Path)
}

// AddRegion adds a region, and returns its token.
func (c *Client) AddRegion(ctx context.Context, r regionapi.NewRegion) (regionapi.Changed, error) {
	return call[regionapi.Changed](ctx, c, http.MethodPost, regionapi.Path, r)
}

// ChangeRegion changes a region's order or token.
func (c *Client) ChangeRegion(ctx context.Context, name string, change regionapi.Change) (regionapi.Changed, error) {
	return call[regionapi.Changed](ctx, c, http.MethodPatch, regionPath(name), change)
}

// RemoveRegion removes a region and the hub's copies of its sites.
func (c *Client) RemoveRegion(ctx context.Context, name string) error {
	return c.do(ctx, http.MethodDelete, regionPath(name), nil, nil)
}

// RegionSite reads a site at its region, which has more of the site than the parent does.
func (c *Client) RegionSite(ctx context.Context, region, name string) (*api.Site, error) {
	return call[*api.Site](ctx, c, http.MethodGet, regionPath(region)+"/apis/"+api.InventoryVersion.String()+"/sites/"+url.PathEscape(name), nil)
}

// PublicURL returns the address at which nodes reach the hub. It differs from URL if a parent relays the requests.
func (c *Client) PublicURL(ctx context.Context) (string, error) {
	parent, name, relayed := strings.Cut(c.host, regionapi.Path+"/")
	if !relayed {
		return c.host, nil
	}
	regions, err := (&Client{host: parent, http: c.http}).Regions(ctx)
	if err != nil {
		return "", err
	}
	for _, r := range regions {
		if r.Name == name && r.URL != "" {
			return r.URL, nil
		}
	}
	return "", fmt.Errorf("region %s has not told the hub its URL", name)
}
