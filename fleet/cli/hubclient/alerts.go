package hubclient

import (
	"context"
	"net/http"
	"net/url"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// Alerts lists the firing alerts that the user may see.
func (c *Client) Alerts(ctx context.Context) (alertapi.List, error) {
	return call[alertapi.List](ctx, c, http.MethodGet, "/v1/alerts", nil)
}

// Receivers lists the receivers.
func (c *Client) Receivers(ctx context.Context) ([]api.Receiver, error) {
	return kinds.List[api.Receiver](ctx, c.objects, metav1.ListOptions{})
}

// TestReceiver has the hub send a test alert, and returns why the receiver did not accept it.
func (c *Client) TestReceiver(ctx context.Context, name string) error {
	return c.do(ctx, http.MethodPost, "/v1/receivers/"+url.PathEscape(name)+"/test", nil, nil)
}
