package cli

import (
	"net/http"
	"net/url"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/fetch"
)

// workstationRenderer also reads the charts in the registry of the hub that the user is logged in to.
func workstationRenderer(c *cli.Context, offline bool) *render.Renderer {
	r := render.ForWorkstation(offline)
	r.Remote = r.Remote.WithHubLogin(func(host string) (http.RoundTripper, error) {
		config, err := hubConfig(c)
		switch {
		case err != nil && c.String("kubeconfig") != "":
			return nil, err
		case err == nil && isHubHost(config.Host, host):
			return rest.TransportFor(config)
		}
		return nil, nil // other registries need no login at a hub
	})
	return r
}

func isHubHost(hubURL, host string) bool {
	u, err := url.Parse(hubURL)
	return err == nil && fetch.CanonicalHost(u.Host) == fetch.CanonicalHost(host)
}
