package hubclient

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/contract/backup"
)

// moveTimeout leaves time to render a release, or to delete a site's backups from a bucket.
const moveTimeout = 5 * time.Minute

// MoveEnd is one hub's routes for moving one site.
type MoveEnd struct {
	client *Client
	path   string
}

// MoveEnd returns the routes of this hub, or of one of its regions if region is not empty.
func (c *Client) MoveEnd(region, site string) MoveEnd {
	patient := &Client{host: c.host, http: new(*c.http)}
	patient.http.Timeout = moveTimeout
	if region != "" {
		patient.host += "/v1/regions/" + url.PathEscape(region)
	}
	return MoveEnd{patient, "/v1/sites/" + url.PathEscape(site) + "/move"}
}

// RegionNames lists the hub's regions.
func (c *Client) RegionNames(ctx context.Context) (names []string, err error) {
	regions, err := items[struct{ Name string }](ctx, c, "/v1/regions")
	for _, r := range regions {
		names = append(names, r.Name)
	}
	return names, err
}

// URL is where the client reaches the hub.
func (e MoveEnd) URL() string { return e.client.host }

// State reads what the hub has of the site and its move.
func (e MoveEnd) State(ctx context.Context) (hubapi.MoveState, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	return call[hubapi.MoveState](ctx, e.client, http.MethodGet, e.path, nil)
}

// Expect prepares the new hub, and returns how the site's apps would change.
func (e MoveEnd) Expect(ctx context.Context, a hubapi.NewArrival) ([]sitemove.Change, error) {
	list, err := call[struct{ Items []sitemove.Change }](ctx, e.client, http.MethodPut, e.path+"/arrival", a)
	return list.Items, err
}

// CancelArrival undoes Expect, and deletes the copied backups.
func (e MoveEnd) CancelArrival(ctx context.Context) error {
	return e.client.do(ctx, http.MethodDelete, e.path+"/arrival", nil, nil)
}

// Order lets the old hub send the site off.
func (e MoveEnd) Order(ctx context.Context, d hubapi.NewDeparture) error {
	return e.client.do(ctx, http.MethodPut, e.path+"/departure", d, nil)
}

// CancelOrder undoes Order, unless the site has taken the move.
func (e MoveEnd) CancelOrder(ctx context.Context) error {
	return e.client.do(ctx, http.MethodDelete, e.path+"/departure", nil, nil)
}

// Finish makes the old hub delete the site and its backups.
func (e MoveEnd) Finish(ctx context.Context, o sitemove.Order) error {
	return e.client.do(ctx, http.MethodPost, e.path+"/finish", o, nil)
}

// Backups returns the site's backups at this hub. Only a hub that expects the site lets them be changed.
func (e MoveEnd) Backups() backup.Destination {
	base := e.client.host + e.path + "/backups/"
	return relayedBackups{backup.HubClient{Transport: doer{e.client.http}, URL: base}}
}

// doer is a transport with a client's timeout.
type doer struct{ *http.Client }

func (d doer) RoundTrip(r *http.Request) (*http.Response, error) { return d.Do(r) }

// relayedBackups reads objects without a Content-Length, which a relay may drop. The caller compares the size.
type relayedBackups struct{ backup.HubClient }

func (b relayedBackups) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("%s%s?limit=%d", b.URL, name, limit), nil)
	if err != nil {
		return nil, err
	}
	response, err := b.Transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	switch response.StatusCode {
	case http.StatusOK:
		return io.ReadAll(io.LimitReader(response.Body, limit))
	case http.StatusNotFound:
		return nil, fs.ErrNotExist
	}
	return nil, fmt.Errorf("the hub answers %s", response.Status)
}
