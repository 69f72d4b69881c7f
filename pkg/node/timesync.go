package node

import (
	"os"
	"time"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/host/timesync"
	"github.com/atollhq/atoll/pkg/host/timesync/clocksync"
	"github.com/atollhq/atoll/pkg/network/nodeip"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/status"
)

// clockWatchEvery lets a node restart within half a minute after its clock has gone back.
const clockWatchEvery = 15 * time.Second

// timeWatch compares a server's clock with the other servers and with sources outside the site, and answers other
// nodes. It comes before everything that needs a roughly right clock, certificates above all.
func (n *Node) timeWatch(box *formation.Box) run.Component {
	keeper := n.keepTime(clocksync.Discovered(box), n.blank.Load)
	n.peers.Handle("GET "+timesync.Path, peers.LANNodes, keeper.Handler())
	return keeper
}

// timeWatchOfAgent follows the servers. Whenever the agent finds them, after a start or an outage, it adopts their
// time as a joining node does.
func (n *Node) timeWatchOfAgent(servers func() []timesync.Source) run.Component {
	return n.keepTime(servers, func() bool { return !n.time.Status().Known })
}

func (n *Node) keepTime(peers func() []timesync.Source, blank func() bool) *clocksync.Keeper {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.upstream = &timesync.Upstream{
		Node:    n.cfg.NTPServers,
		Site:    func() []string { return n.settings.Current().Accepted.Spec.NTP.Servers },
		Host:    func() []string { return timesync.HostServers(os.DirFS("/")) },
		Gateway: nodeip.DefaultGateway,
	}
	n.time = clocksync.New(timesync.Config{
		Sources: func() []timesync.Source { return append(peers(), n.upstream.Sources(n.time.Status())...) },
		Blank:   blank,
	}, n.clock, n.log)
	n.trouble(n.time.Problems, n.upstream.Problems)
	return n.time
}

func (n *Node) clockStatus() *status.Clock {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.time.Report()
}
