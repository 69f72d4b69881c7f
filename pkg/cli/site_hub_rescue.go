package cli

import (
	"net/url"
	"path/filepath"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/channel"
	"github.com/atollhq/atoll/fleet/enrol"
	"github.com/atollhq/atoll/fleet/reach"
	"github.com/atollhq/atoll/pkg/node"
	component "github.com/atollhq/atoll/pkg/run"
	"github.com/atollhq/atoll/pkg/version"
)

func hubDir(dataDir string) string          { return filepath.Join(dataDir, "server", "hub") }
func hubIdentityFile(dataDir string) string { return filepath.Join(hubDir(dataDir), "identity.json") }

// hubRescue returns the rescue channel, which uses only what is on this server's disk. working reports whether this
// server's fleet agent has begun to work as the leader.
func hubRescue(hub string, roots []byte, fixedProxy *url.URL, working func() bool) node.RescueGuest {
	return func(host node.RescueHost) component.Component {
		routes := hubRoutes{fixed: fixedProxy, egress: host.Egress}
		identity := func() (channel.Identity, error) {
			id, err := enrol.ReadIdentity(hubIdentityFile(host.DataDir), hub)
			if err != nil {
				return channel.Identity{}, err
			}
			certificate, err := id.TLS()
			if err != nil {
				return channel.Identity{}, err
			}
			client := enrol.Client{URL: hub, Roots: roots}.For(id)
			trust, err := id.TrustAlso(client.Roots, []byte(routes.configured().CAs))
			return channel.Identity{Certificate: certificate, TLS: trust, URL: client.URL}, err
		}
		return &reach.Rescue{
			Client: channel.ClientConfig{
				URL: hub, Identity: identity, Proxy: routes.proxy(routes.configured), Handler: host.Sessions,
				Log: host.Log.With("component", "hub-rescue"),
				Hello: func() wire.Hello {
					return wire.Hello{Node: host.NodeName, Versions: wire.Versions{Atoll: version.Version, Capability: wire.Capability}}
				},
			},
			Trade: wireTrade(host.Trade),
			Needed: func() bool {
				if known, here := host.Leader(); known && (!here || working()) {
					return false
				}
				_, err := identity() // a site that is still forming has none
				return err == nil
			},
		}
	}
}
