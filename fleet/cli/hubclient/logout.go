package hubclient

import (
	"context"
	"net/http"

	"github.com/atollhq/atoll/fleet/api/hubapi/ssoapi"
)

// Logout ends a token of single sign-on. It needs no credentials.
func (c *Client) Logout(ctx context.Context, token string) error {
	return c.do(ctx, http.MethodPost, ssoapi.PathLogout, ssoapi.Grant{Token: token}, nil)
}
