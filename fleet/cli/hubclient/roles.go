package hubclient

import (
	"context"
	"net/http"

	"github.com/atollhq/atoll/fleet/api/hubapi"
)

// RoleBindings lists the hub roles of all users and groups.
func (c *Client) RoleBindings(ctx context.Context) ([]hubapi.RoleBinding, error) {
	return items[hubapi.RoleBinding](ctx, c, "/v1/role-bindings")
}

// BindRole gives a subject a hub role. It can be repeated.
func (c *Client) BindRole(ctx context.Context, b hubapi.RoleBinding) error {
	return c.do(ctx, http.MethodPost, "/v1/role-bindings", b, nil)
}

// RevokeRole takes a hub role from a subject.
func (c *Client) RevokeRole(ctx context.Context, b hubapi.RoleBinding) error {
	return c.do(ctx, http.MethodPost, "/v1/role-bindings/revoke", b, nil)
}
