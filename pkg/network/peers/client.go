package peers

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/atollhq/atoll/internal/download"
	"github.com/atollhq/atoll/pkg/status"
)

// StallTimeout ends a request on which nothing arrives, as when the other node's disk hangs.
const StallTimeout = time.Minute

// Client calls one node.
type Client struct {
	HTTP       *http.Client // with URL, for requests that do not fit Call or Open
	OverLAN    bool
	node, host string
}

// Routes chooses a transport for each node.
type Routes struct {
	Members []status.Server // of the datastore
	network *Network
}

// Routes looks up the datastore's members once for a round of calls.
func (n *Network) Routes(ctx context.Context) Routes { return Routes{n.cfg.Members(ctx), n} }

// Client returns a server's client for a node: over the LAN to a datastore member, otherwise over the pod network.
func (r Routes) Client(node string) Client {
	for _, m := range r.Members {
		if m.Name == node {
			return Client{HTTP: r.network.lan, OverLAN: true, node: node, host: m.Box}
		}
	}
	return r.network.PodClient(node, PodServers)
}

// PodClient returns a client for handlers that are registered for PodServers or PodNodes alone.
func (n *Network) PodClient(node string, as Callers) Client {
	if as&PodServers != 0 {
		return Client{HTTP: n.asServer, node: node, host: node}
	}
	return Client{HTTP: n.asNode, node: node, host: node}
}

// URL returns the URL of a path on the node.
func (c Client) URL(path string) string { return "https://" + c.host + path }

// Call sends in as JSON, unless in is nil, and decodes the answer into out.
func (c Client) Call(ctx context.Context, method, path string, in, out any) error {
	body, err := c.Open(ctx, method, path, in)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	if err := Decode(body, out); err != nil {
		return fmt.Errorf("read the answer of node %s: %w", c.node, err)
	}
	return nil
}

// Open sends a request and returns the body of a successful answer. A node's refusal is returned as its own error.
func (c Client) Open(ctx context.Context, method, path string, in any) (io.ReadCloser, error) {
	var body []byte
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			return nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, c.URL(path), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := download.Do(c.HTTP.Do, req, StallTimeout)
	if failed := new(url.Error); errors.As(err, &failed) {
		err = failed.Err // the URL means nothing to a reader
	}
	if err != nil {
		return nil, fmt.Errorf("reach node %s: %w", c.node, err)
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer func() { _ = resp.Body.Close() }()
	var p Problem
	if Decode(resp.Body, &p) != nil || p.Text == "" {
		return nil, fmt.Errorf("node %s answers %s", c.node, resp.Status)
	}
	return nil, p.Err()
}
