package hubclient

import (
	"context"
	"fmt"
	"io"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
)

// Installer returns the hub's install.sh, which has the hub's address and CA in it.
func (c *Client) Installer(ctx context.Context) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.host+"/install.sh", nil)
	if err != nil {
		return "", err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return "", c.unreachable(err)
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("get the installer: the hub answers %s", response.Status)
	}
	script, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil {
		return "", fmt.Errorf("get the installer: %w", err)
	}
	return string(script), nil
}

// SitesNamed returns those of the named sites that exist. The map can hold other sites too.
func (c *Client) SitesNamed(ctx context.Context, names []string) (map[string]*api.Site, error) {
	const fewerRequestsAsList = 50
	found := map[string]*api.Site{}
	if len(names) > fewerRequestsAsList {
		all, err := c.Sites(ctx, "", "")
		for i := range all {
			found[all[i].Name] = &all[i]
		}
		return found, err
	}
	for _, name := range names {
		site, err := c.Site(ctx, name)
		switch {
		case err == nil:
			found[name] = site
		case !apierrors.IsNotFound(err):
			return nil, fmt.Errorf("get site %s: %w", name, err)
		}
	}
	return found, nil
}
