package collect

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// ErrNotFound is what Node.API returns for status 404.
var ErrNotFound = errors.New("not found")

const maxAnswerBytes = 64 << 20

// API reads from a Kubernetes API server with one identity.
type API struct {
	host      string
	transport *http.Transport
}

// Connect chooses the first of hosts that answers. The others are tried only if the first, the node's own proxy, does
// not. If none answers, requests go to the first and report its error.
func Connect(ctx context.Context, identity *tls.Config, hosts ...string) *API {
	transport := &http.Transport{TLSClientConfig: identity, DisableCompression: true, IdleConnTimeout: 10 * time.Second}
	answers := func(host string) bool {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		_, err := (&API{host, transport}).Get(ctx, "/version", asJSON)
		return err == nil
	}
	if len(hosts) == 1 || answers(hosts[0]) {
		return &API{hosts[0], transport}
	}
	found := make(chan string, len(hosts))
	for _, host := range hosts[1:] {
		go func() {
			if !answers(host) {
				host = ""
			}
			found <- host
		}()
	}
	chosen := hosts[0]
	for range hosts[1:] {
		if host := <-found; host != "" {
			chosen = host
		}
	}
	return &API{chosen, transport}
}

// Close closes the connections.
func (a *API) Close() { a.transport.CloseIdleConnections() }

// Get has the contract of Node.API.
func (a *API) Get(ctx context.Context, path, accept string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, a.host+path, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", accept)
	response, err := a.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	switch response.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound:
		return nil, ErrNotFound
	default:
		return nil, fmt.Errorf("the API server answers %s", response.Status)
	}
	data, err := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes+1))
	if len(data) > maxAnswerBytes {
		return nil, fmt.Errorf("the API server's answer is larger than %d MiB", maxAnswerBytes>>20)
	}
	return data, err
}
