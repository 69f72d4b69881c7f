package rekey

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	contract "github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/pkg/network/peers"
)

const (
	socketPath = "/v1/rekey"
	planPath   = socketPath + "/plan"
)

// Serve offers a site's rekey on the status socket.
func Serve(mux *http.ServeMux, site contract.Site) {
	mux.Handle("POST "+planPath, peers.JSON(site.Plan))
	mux.Handle("POST "+socketPath, peers.JSON(site.Start))
	mux.Handle("GET "+socketPath, peers.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) (any, error) {
		return site.Status(r.Context())
	}))
}

// Client is the other end of Serve.
type Client struct{ HTTP *http.Client }

// Plan implements contract.Site.
func (c Client) Plan(ctx context.Context, without []string) (plan contract.Plan, err error) {
	err = Call(ctx, c.HTTP, http.MethodPost, "http://atoll"+planPath, without, &plan)
	return plan, err
}

// Start implements contract.Site.
func (c Client) Start(ctx context.Context, r contract.Request) (status contract.Status, err error) {
	err = Call(ctx, c.HTTP, http.MethodPost, "http://atoll"+socketPath, r, &status)
	return status, err
}

// Status implements contract.Site.
func (c Client) Status(ctx context.Context) (status contract.Status, err error) {
	err = Call(ctx, c.HTTP, http.MethodGet, "http://atoll"+socketPath, nil, &status)
	return status, err
}

// Call asks a peers.HandlerFunc. Unlike peers.Client, Call takes any transport and recognizes an older release.
func Call(ctx context.Context, client *http.Client, method, address string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err // the URL means nothing to a reader
	} else if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	var problem peers.Problem
	switch {
	case response.StatusCode == http.StatusOK:
		return peers.Decode(response.Body, out)
	case response.StatusCode == http.StatusNotFound:
		return ErrOldVersion
	case peers.Decode(response.Body, &problem) == nil && problem.Text != "":
		return problem.Err()
	}
	return fmt.Errorf("the node answers %s", response.Status)
}
