package hubclient

import (
	"context"
	"net/http"

	"github.com/atollhq/atoll/fleet/api/hubapi/ssoapi"
)

// LoginCode starts a login with single sign-on. It needs no credentials.
func (c *Client) LoginCode(ctx context.Context) (ssoapi.Code, error) {
	return call[ssoapi.Code](ctx, c, http.MethodPost, ssoapi.PathCodes, nil)
}

// LoginGrant asks whether the user has confirmed a code.
func (c *Client) LoginGrant(ctx context.Context, code ssoapi.Code) (ssoapi.Grant, error) {
	return call[ssoapi.Grant](ctx, c, http.MethodPost, ssoapi.PathToken, code)
}
