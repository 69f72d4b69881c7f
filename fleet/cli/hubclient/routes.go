package hubclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
)

// WhoAmI returns the user that the credentials belong to.
func (c *Client) WhoAmI(ctx context.Context) (hubapi.Identity, error) {
	return call[hubapi.Identity](ctx, c, http.MethodGet, "/v1/whoami", nil)
}

// Status summarises the sites that the user may view.
func (c *Client) Status(ctx context.Context) (hubapi.Status, error) {
	return call[hubapi.Status](ctx, c, http.MethodGet, "/v1/status", nil)
}

// Why explains why a site is not on the newest release. app may be empty.
func (c *Client) Why(ctx context.Context, site, app string) (hubapi.Why, error) {
	return call[hubapi.Why](ctx, c, http.MethodGet, "/v1/fleet/why?"+siteAndApp(site, app), nil)
}

// Rendered renders a release, or hubapi.Newest, for today's sites. An empty site or app means all.
func (c *Client) Rendered(ctx context.Context, release, site, app string) (hubapi.Rendered, error) {
	path := "/v1/releases/" + url.PathEscape(release) + "/rendered?" + siteAndApp(site, app)
	return call[hubapi.Rendered](ctx, c, http.MethodGet, path, nil)
}

func siteAndApp(site, app string) string {
	query := url.Values{}
	if site != "" {
		query.Set("site", site)
	}
	if app != "" {
		query.Set("app", app)
	}
	return query.Encode()
}

// SiteApps returns a site's reports on its apps.
func (c *Client) SiteApps(ctx context.Context, site string) ([]wire.AppStatus, error) {
	return items[wire.AppStatus](ctx, c, "/v1/sites/"+url.PathEscape(site)+"/apps")
}

// AppSites returns the sites' reports on an app, limited to some states if any are given.
func (c *Client) AppSites(ctx context.Context, app string, states []string) ([]hubapi.AppStatus, error) {
	return items[hubapi.AppStatus](ctx, c, "/v1/apps/"+url.PathEscape(app)+"/sites?"+url.Values{"state": states}.Encode())
}

// SecretsRecipient returns the public key to which Secrets in Git are encrypted. Without a team, the hub chooses by the
// user's grants.
func (c *Client) SecretsRecipient(ctx context.Context, team string) (hubapi.Recipient, error) {
	path := "/v1/secrets/recipient"
	if team != "" {
		path += "?team=" + url.QueryEscape(team)
	}
	return call[hubapi.Recipient](ctx, c, http.MethodGet, path, nil)
}

// CreateEnrolToken creates a token with which sites enrol.
func (c *Client) CreateEnrolToken(ctx context.Context, request hubapi.NewToken) (hubapi.MadeToken, error) {
	return call[hubapi.MadeToken](ctx, c, http.MethodPost, "/v1/enrol-tokens", request)
}

// EnrolTokens lists the enrolment tokens, without their secrets.
func (c *Client) EnrolTokens(ctx context.Context) ([]enrol.Token, error) {
	return items[enrol.Token](ctx, c, "/v1/enrol-tokens")
}

// DeleteEnrolToken deletes an enrolment token.
func (c *Client) DeleteEnrolToken(ctx context.Context, id string) error {
	return c.do(ctx, http.MethodDelete, "/v1/enrol-tokens/"+url.PathEscape(id), nil, nil)
}

// Waiting lists the sites that wait for approval to enrol.
func (c *Client) Waiting(ctx context.Context) ([]enrol.Waiting, error) {
	return items[enrol.Waiting](ctx, c, "/v1/waiting")
}

// Approve lets the waiting site with a code enrol.
func (c *Client) Approve(ctx context.Context, code string, request hubapi.Approval) error {
	return c.do(ctx, http.MethodPost, "/v1/waiting/"+url.PathEscape(code)+"/approve", request, nil)
}

// Revoke revokes a site's key.
func (c *Client) Revoke(ctx context.Context, site string, request hubapi.Revocation) (hubapi.Revoked, error) {
	return call[hubapi.Revoked](ctx, c, http.MethodPost, "/v1/sites/"+url.PathEscape(site)+"/revoke", request)
}

// CreateUserToken creates a token for a user.
func (c *Client) CreateUserToken(ctx context.Context, request hubapi.NewUserToken) (hubapi.MadeUserToken, error) {
	return call[hubapi.MadeUserToken](ctx, c, http.MethodPost, "/v1/user-tokens", request)
}

// UserTokens lists the user tokens, without their secrets.
func (c *Client) UserTokens(ctx context.Context) ([]sites.UserToken, error) {
	return items[sites.UserToken](ctx, c, "/v1/user-tokens")
}

// DeleteUserToken deletes a user token.
func (c *Client) DeleteUserToken(ctx context.Context, id string) error {
	return c.do(ctx, http.MethodDelete, "/v1/user-tokens/"+url.PathEscape(id), nil, nil)
}
