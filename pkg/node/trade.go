package node

import (
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/trade/verdict"
)

// addTrade adds the trade checks, and gives the verdict its sources. It must follow the volumes, the backups and the
// network, and come before the informers. The checks wait for nothing, since a server without an API may still trade.
func (n *Node) addTrade(g *run.Group, site *siteServer) error {
	admin, err := connect(n.paths.AdminKubeconfig)
	if err != nil {
		return err
	}
	s := verdict.Site{
		Node: n.cfg.NodeName, Address: n.addr, Settings: n.settings.Current, VirtualIP: n.vip.Status, Power: n.ups.State, Log: n.log,
		Peers: site.box.Client(), TokenServers: site.token.Servers(), BeganAlone: n.paths.BeganAlone, HadPeers: n.paths.HadPeers,
		Admin: admin, Core: n.informers.Core().V1(), CorrectPods: n.endpoints.CorrectPods, Addresses: n.vip.Facts, Config: n.cfg,
		NetworkConflicts: n.vip.NetworkConflicts, PodNetwork: n.probe.Fault, Firewalls: n.probe.Firewalls, Needed: n.needed,
		Local: n.localByDefault(admin), Turn: func() operation.Turn { return n.sessions.site.Turn() },
	}
	if !n.externalDatastore() {
		s.Store, s.Volumes, s.Backups = site.store, n.volumes.List, n.backups.Load().Status
		s.Sickness, s.Enrolled = site.fitness.Sickness, n.backups.Load().Enrolled
	}
	g.Add(n.verdict.Join(s), run.Restartable())
	return nil
}
