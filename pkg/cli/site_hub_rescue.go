package cli

import (
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/reach"
	component "github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/upgrade/hostupdate"
	"github.com/atollhq/atoll/pkg/version"
)

func hubDir(dataDir string) string          { return filepath.Join(dataDir, "server", "hub") }
func hubIdentityFile(dataDir string) string { return filepath.Join(hubDir(dataDir), "identity.json") }

// lastRan tells when a server stopped, without a heartbeat on its disk: a site renews leases every few seconds, so the
// Raft log is never much older. Call it before the datastore opens.
func lastRan(dataDir string) (last time.Time) {
	files, _ := filepath.Glob(filepath.Join(dataDir, "server", "db", "log", "*.wal"))
	for _, file := range files {
		if info, err := os.Stat(file); err == nil && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last
}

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
			Dir:   hubDir(host.DataDir), LastRan: lastRan(host.DataDir), Boot: hostupdate.Boot(),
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
