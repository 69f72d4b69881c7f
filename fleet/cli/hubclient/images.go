package hubclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi/imageapi"
)

// Images lists the tags of one of the hub's repositories or, for an empty name, of all.
func (c *Client) Images(ctx context.Context, repository string) ([]imageapi.Image, error) {
	return items[imageapi.Image](ctx, c, "/v1/images?"+url.Values{"repository": {repository}}.Encode())
}

// DeleteImage deletes REPOSITORY:TAG, or REPOSITORY@DIGEST with all its tags.
func (c *Client) DeleteImage(ctx context.Context, image string) error {
	return c.do(ctx, http.MethodDelete, "/v1/images/"+url.PathEscape(image), nil, nil)
}
