package hubclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi"
)

func recoveryPath(site string) string { return "/v1/sites/" + url.PathEscape(site) + "/recovery" }

// Recover begins a restore, a failover or a failback, or returns the same one if that is under way.
func (c *Client) Recover(ctx context.Context, site string, request hubapi.NewRecovery) (hubapi.Recovery, error) {
	return call[hubapi.Recovery](ctx, c, http.MethodPost, recoveryPath(site), request)
}

// Recovery returns a site's newest recovery.
func (c *Client) Recovery(ctx context.Context, site string) (hubapi.Recovery, error) {
	return call[hubapi.Recovery](ctx, c, http.MethodGet, recoveryPath(site), nil)
}

// GiveRecoveryKey hands the key of the backup to the target of a site's recovery.
func (c *Client) GiveRecoveryKey(ctx context.Context, site string, key hubapi.RecoveryKey) (hubapi.Recovery, error) {
	return call[hubapi.Recovery](ctx, c, http.MethodPut, recoveryPath(site)+"/key", key)
}

// CancelRecovery cancels a site's recovery, which must be of that kind.
func (c *Client) CancelRecovery(ctx context.Context, site string, kind hubapi.RecoveryKind) (hubapi.Recovery, error) {
	return call[hubapi.Recovery](ctx, c, http.MethodDelete, recoveryPath(site)+"?"+url.Values{"kind": {string(kind)}}.Encode(), nil)
}
