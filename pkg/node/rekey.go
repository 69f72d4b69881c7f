package node

import (
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/backup"
	"github.com/atollhq/atoll/pkg/security/rekey"
	"github.com/atollhq/atoll/pkg/security/rekey/rekeying"
)

// openKeys completes a rekey's switch. It must run before anything reads a key or token.
func (n *Node) openKeys() error {
	disk := &rekey.Disk{DataDir: n.cfg.DataDir, Agent: n.cfg.Role != config.Server, Clock: n.clock, Addresses: n.addresses}
	return n.rekey.Open(disk, n.peers, errAgain, n.log)
}

// addRekey must follow addVolumes.
func (n *Node) addRekey(g *run.Group, site *siteServer, plan backup.Plan, store *run.Handle) error {
	admin, err := connect(n.paths.AdminKubeconfig)
	if err != nil {
		return err
	}
	component, problems := n.rekey.Server(rekeying.Site{
		Box: site.box, Peers: n.peers, Datastore: site.client, Admin: admin, Leads: site.leads.Settled,
		Volumes: n.volumes.List, Snapshots: n.snapshotMaker(site, plan),
	})
	n.trouble(problems)
	g.Add(component, run.Needs(store))
	return nil
}
