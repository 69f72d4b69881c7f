// Package hubclient is the typed client of a hub: one method per route and per operation on an API object.
//
// It builds without the hub, so the fleet client can use it on any operating system. An error that the hub explains
// carries the hub's text and remedy.
package hubclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// Timeout limits one request.
	Timeout          = 30 * time.Second
	maxResponseBytes = 64 << 20
)

// Client calls one hub with one user's credentials.
type Client struct {
	host    string
	http    *http.Client
	objects dynamic.Interface
}

// New returns a client for the hub that config names.
func New(config *rest.Config) (*Client, error) {
	config = rest.CopyConfig(config)
	config.QPS, config.Burst = 100, 200 // a list of 100,000 sites takes many pages
	config.Timeout = Timeout
	config.WarningHandlerWithContext = contextWarnings{}
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return explainCA{next, config.Host} })
	httpClient, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, err
	}
	objects, err := dynamic.NewForConfigAndClient(config, httpClient)
	if err != nil {
		return nil, err
	}
	return &Client{host: config.Host, http: httpClient, objects: objects}, nil
}

// URL returns the hub's address.
func (c *Client) URL() string { return c.host }

// do calls a route outside the Kubernetes API. in and out may be nil.
func (c *Client) do(ctx context.Context, method, path string, in, out any) error {
	var body io.Reader
	if in != nil {
		data, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(data)
	}
	request, err := http.NewRequestWithContext(ctx, method, c.host+path, body)
	if err != nil {
		return err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return c.unreachable(err)
	}
	defer func() { _ = response.Body.Close() }()
	data, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil {
		return fmt.Errorf("read the hub's answer: %w", err)
	}
	if response.StatusCode == http.StatusUnauthorized {
		return UnauthorizedError{refusalOf(response, data)}
	}
	if response.StatusCode >= 300 {
		return refusalOf(response, data)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("read the hub's answer: %w", err)
	}
	return nil
}

// UnauthorizedError means that the hub does not accept the credentials.
type UnauthorizedError struct{ error }

func (e UnauthorizedError) Unwrap() error { return e.error }

func refusalOf(response *http.Response, body []byte) error {
	var problem wire.Problem
	if json.Unmarshal(body, &problem) != nil || problem.Detail == "" {
		return fmt.Errorf("the hub answers %s", response.Status)
	}
	if problem.Remedy != "" {
		return remedy.Wrap(errors.New(problem.Detail), "%s", problem.Remedy)
	}
	return errors.New(problem.Detail)
}

func (c *Client) unreachable(err error) error {
	if remedy.Of(err) != "" {
		return fmt.Errorf("contact the hub: %w", err)
	}
	return remedy.Wrap(fmt.Errorf("contact the hub: %w", err), "check that %s can be reached from here", c.host)
}

func call[T any](ctx context.Context, c *Client, method, path string, in any) (T, error) {
	var out T
	err := c.do(ctx, method, path, in, &out)
	return out, err
}

func items[T any](ctx context.Context, c *Client, path string) ([]T, error) {
	list, err := call[struct{ Items []T }](ctx, c, http.MethodGet, path, nil)
	return list.Items, err
}
