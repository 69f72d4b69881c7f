package hubclient

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/atollhq/atoll/internal/contract/session"
)

// Recordings lists the newest recorded shells that the user may replay. site and before, an ID, may be empty.
func (c *Client) Recordings(ctx context.Context, site, before string) ([]session.Recording, error) {
	return items[session.Recording](ctx, c, "/v1/recordings?"+url.Values{"site": {site}, "before": {before}}.Encode())
}

// Transcript returns a recorded shell.
func (c *Client) Transcript(ctx context.Context, id string) (session.Transcript, error) {
	patient, httpClient := *c, *c.http
	patient.http, httpClient.Timeout = &httpClient, 10*time.Minute // it may have 20 MiB
	return call[session.Transcript](ctx, &patient, http.MethodGet, "/v1/recordings/"+url.PathEscape(id), nil)
}
