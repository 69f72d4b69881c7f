package node

import (
	"errors"
	"path/filepath"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
	"github.com/atollhq/atoll/pkg/telemetry/events"
	"github.com/atollhq/atoll/pkg/telemetry/nodetelemetry"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
	"github.com/atollhq/atoll/pkg/version"
)

// addTelemetry adds the node's collector, which waits for nothing, so that a node without quorum is measured too. It
// sets n.shipTelemetry, which adds the shipper and the reader of warning events of a server with a hub.
func (n *Node) addTelemetry(g *run.Group, guardKills func() int) {
	host := collect.Host{Version: version.Version, DataDir: n.cfg.DataDir, Address: n.addr, Started: time.Now(), GuardKills: guardKills}
	collector := collect.New(collect.Config{
		Node: n.cfg.NodeName, Dir: filepath.Join(n.cfg.DataDir, "agent", "telemetry"), LogDir: "/var/log/pods", AuditLogs: nodetelemetry.AuditLogs(n.cfg),
		Settings: n.telemetrySettings, Pods: nodetelemetry.Pods(n.informers.Core().V1().Pods(), n.cfg.NodeName), Now: time.Now,
		Host:     n.ingressCounts.WithOverflows(n.devices.WithMetrics(nodetelemetry.WithRepairs(n.hostnet.Ledger, host.Metrics))),
		Requests: n.ingressCounts.Requests, Usage: nodetelemetry.Usage(ContainerdSocket),
	})
	// Notes, because a receiver that is down must not make every site of a fleet look degraded.
	n.advise(collector.Problems, ifAny(n.telemetryWithoutHub))
	g.Add(collector, run.Restartable())
	spools := nodetelemetry.Spools{Local: collector, Peers: n.peers}
	spools.Register()
	shipsLogs := nodetelemetry.AnyPodShipsLogs(n.informers.Core().V1().Pods())
	n.shipTelemetry = func(hub ship.Hub, leading func() (uint64, bool)) {
		shipper := ship.New(ship.Config{Hub: hub, Settings: n.telemetrySettings, Now: time.Now, Nodes: spools.Alive, Source: spools.Source})
		n.advise(shipper.Problems)
		g.Add(shipper, run.Restartable())
		warnings := events.New(events.Config{Client: n.asController, Store: collector.StoreLogs, Wanted: func() bool {
			_, on := n.telemetrySettings()
			_, leads := leading()
			return on && shipsLogs() && leads // a follower remembers the pods too
		}})
		n.advise(warnings.Problems)
		g.Add(warnings, run.Restartable())
	}
}

func (n *Node) telemetrySettings() (telemetry.Settings, bool) {
	return nodetelemetry.Settings(n.settings.Current().Accepted.Spec)
}

func (n *Node) telemetryWithoutHub() error {
	if _, on := n.telemetrySettings(); !on || n.cfg.Role != config.Server || n.cfg.Hub != "" {
		return nil
	}
	return remedy.Wrap(errors.New("telemetry is collected and never sent, because this server has no hub"),
		"enrol the site with a hub, or remove spec.telemetry from its SiteSettings")
}
