package hubclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/internal/contract/diskkey"
)

func unlockPath(site string) string { return "/v1/sites/" + url.PathEscape(site) + "/unlock" }

// LockedNodes lists the machines of a site that ask the owner for their disk's key.
func (c *Client) LockedNodes(ctx context.Context, site string) ([]diskkey.Waiting, error) {
	return items[diskkey.Waiting](ctx, c, unlockPath(site))
}

// Unlock leaves a disk's key at the hub, encrypted for one of those machines.
func (c *Client) Unlock(ctx context.Context, site string, a diskkey.Approval) error {
	return c.do(ctx, http.MethodPost, unlockPath(site), a, nil)
}
