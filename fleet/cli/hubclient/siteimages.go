package hubclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi"
)

// SitesWithImage returns the user's sites that run an image.
func (c *Client) SitesWithImage(ctx context.Context, image string) (hubapi.SiteImages, error) {
	return call[hubapi.SiteImages](ctx, c, http.MethodGet, "/v1/site-images?image="+url.QueryEscape(image), nil)
}

// SiteImages returns the images that a site runs, by app.
func (c *Client) SiteImages(ctx context.Context, site string) (map[string][]string, error) {
	apps, err := items[hubapi.AppStatus](ctx, c, "/v1/sites/"+url.PathEscape(site)+"/apps")
	images := map[string][]string{}
	for _, a := range apps {
		if len(a.Images) > 0 {
			images[a.Name] = a.Images
		}
	}
	return images, err
}
