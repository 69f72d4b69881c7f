package backup

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// HubClient is the Destination at a hub. DESIGN.md lists the routes.
type HubClient struct {
	Transport http.RoundTripper
	URL       string // of one site's objects, ending in a slash
}

// Put implements Destination.
func (c HubClient) Put(ctx context.Context, name string, data []byte) error {
	return c.call(ctx, http.MethodPut, name, data, nil)
}

// Get implements Destination.
func (c HubClient) Get(ctx context.Context, name string, limit int64) (data []byte, err error) {
	err = c.call(ctx, http.MethodGet, fmt.Sprintf("%s?limit=%d", name, limit), nil, func(r *http.Response) error {
		if r.ContentLength < 0 || r.ContentLength > limit {
			return errors.New("the answer has the wrong length")
		}
		data = make([]byte, r.ContentLength)
		_, err := io.ReadFull(r.Body, data)
		return err
	})
	return data, err
}

// List implements Destination.
func (c HubClient) List(ctx context.Context, prefix string) (objects []Object, err error) {
	err = c.call(ctx, http.MethodGet, "?prefix="+url.QueryEscape(prefix), nil, func(r *http.Response) error {
		text, err := gzip.NewReader(r.Body)
		if err != nil {
			return err
		}
		return json.NewDecoder(io.LimitReader(text, MaxObjects*128)).Decode(&objects)
	})
	return objects, err
}

// Delete implements Destination.
func (c HubClient) Delete(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodDelete, name, nil, nil)
}

func (c HubClient) call(ctx context.Context, method, path string, body []byte, read func(*http.Response) error) error {
	r, err := http.NewRequestWithContext(ctx, method, c.URL+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := c.Transport.RoundTrip(r)
	if err == nil {
		defer func() { _ = response.Body.Close() }()
		if response.StatusCode/100 != 2 {
			return hubProblem(response)
		} else if read != nil {
			err = read(response)
		}
	}
	if err != nil {
		return remedy.Wrap(fmt.Errorf("reach the hub: %w", err), "check the site's uplink; the transfer resumes by itself")
	}
	return nil
}

func hubProblem(response *http.Response) error {
	var p struct{ Detail, Remedy string }
	decoded := json.NewDecoder(io.LimitReader(response.Body, 4<<10)).Decode(&p) == nil && p.Detail != ""
	switch {
	case response.StatusCode == http.StatusNotFound && decoded:
		return fs.ErrNotExist
	case response.StatusCode == http.StatusNotFound: // a hub without these routes
		return Refused(remedy.Wrap(errors.New("the hub does not store backups"), "upgrade atoll on the hub"))
	case !decoded:
		p.Detail = response.Status
	}
	oneLine := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	err := fmt.Errorf("the hub answers: %s", oneLine(p.Detail))
	if p.Remedy != "" {
		err = remedy.Wrap(err, "%s", oneLine(p.Remedy))
	}
	if (response.StatusCode/100 == 4 && response.StatusCode != http.StatusRequestTimeout) || response.StatusCode == http.StatusInsufficientStorage {
		return Refused(err)
	}
	return err
}

// IsPack reports whether the object with this name holds data, as opposed to a manifest or a ticket.
func IsPack(name string) bool { return strings.Contains(name, "/"+PackPrefix) }
