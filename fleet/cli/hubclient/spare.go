package hubclient

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/internal/contract/spare"
	"github.com/atollhq/atoll/internal/remedy"
)

// Seed returns the address and the CAs by which machines know the hub.
func (c *Client) Seed(ctx context.Context) (spare.Seed, error) {
	return call[spare.Seed](ctx, c, http.MethodGet, spare.Path, nil)
}

// ApproveSpare approves a blank machine. The answer names the node that the machine becomes.
func (c *Client) ApproveSpare(ctx context.Context, code string, request hubapi.Approval) (hubapi.Approval, error) {
	return call[hubapi.Approval](ctx, c, http.MethodPost, "/v1/waiting/"+url.PathEscape(code)+"/approve", request)
}

// DownloadBinary writes the amd64 binary that the hub gives to new nodes.
func (c *Client) DownloadBinary(ctx context.Context, to io.Writer) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.host+"/bin/atoll-linux-amd64", nil)
	if err != nil {
		return err
	}
	response, err := (&http.Client{Transport: c.http.Transport}).Do(request) // Timeout is too short for a slow link
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return remedy.Wrap(fmt.Errorf("the hub answers %s", response.Status), "put atoll-linux-amd64 into the directory of the hub's --binaries")
	}
	_, err = io.Copy(to, response.Body)
	return err
}
