package node

import (
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/node/internal/health"
	"github.com/atollhq/atoll/pkg/node/internal/virtualip"
	"github.com/atollhq/atoll/pkg/pki"
	"github.com/atollhq/atoll/pkg/run"
)

// addVIP adds what keeps the site's address on one living server.
func (n *Node) addVIP(g *run.Group, site *siteServer, store *run.Handle) error {
	if n.cfg.VIP == "" {
		return nil
	}
	local := &health.APIProbe{URL: n.cfg.LocalURL() + "/readyz", CAFile: n.paths.ServerCA.Cert, CertFile: n.paths.AgentClient, Leads: site.leads.Leads}
	local.Servers = site.box.Servers
	cfg := virtualip.Server{
		NodeIP: n.addr, Fixed: n.cfg.SharedAddress(), Leadership: site.leads, Datastore: site.store, API: local, Components: g.Status,
		Certify: func() error {
			set, err := pki.Ensure(n.cfg.DataDir, n.subject(), n.clock, n.log)
			if err == nil {
				n.notePKI(set)
			}
			return err
		},
	}
	if n.cfg.VIP == config.AutoVIP {
		cfg.Memory = vip.InDatastore(site.client)
	}
	holder, err := n.vip.NewHolder(cfg, n.log)
	if err != nil {
		return err
	}
	n.trouble(holder.Problems, virtualip.Pending(holder))
	g.Add(run.Func("api-health", local.Run))
	g.Add(holder, run.Needs(store), run.Restartable())
	return nil
}
