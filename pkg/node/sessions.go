package node

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"path/filepath"
	"sync/atomic"

	"github.com/atollhq/atoll/internal/contract/session"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/retire/retirement"
	"github.com/atollhq/atoll/pkg/network/egress"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/node/recovery"
	"github.com/atollhq/atoll/pkg/security/sessions"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/hostupdate/hostupdates"
	"github.com/atollhq/atoll/pkg/upgrade/maintenance"
)

// RescueHost is what a server has before its datastore or its API runs.
type RescueHost struct {
	DataDir, NodeName string
	// Sessions is nil if the node allows the hub none.
	Sessions http.Handler
	// Trade says whether the site can trade, within a few seconds.
	Trade func(context.Context) status.Trade
	// Leader reports whether this server knows a leader of the datastore, and whether it is the leader.
	Leader func() (known, here bool)
	Egress func() egress.Policy
	Log    *slog.Logger
}

// RescueGuest makes a component that keeps the hub informed, and sessions possible, while the site is down.
type RescueGuest func(RescueHost) run.Component

// InviteRescue adds such a guest to a server before it runs.
func (n *Node) InviteRescue(g RescueGuest) { n.sessions.rescue = g }

// sessionState serves shells, tunnels and reboots through the hub. They start before all else, and use the rest once it is there.
type sessionState struct {
	*sessions.Service
	site       *maintenance.Site
	hosts      *hostupdates.Service
	rescue     RescueGuest
	recovery   recovery.Service
	retirement retirement.Service

	store   atomic.Pointer[datastore.Store]
	volumes atomic.Pointer[volumeapi.Site]
}

func (n *Node) auditFile(name string) func(event string, facts ...any) {
	return sessions.NewAudit(filepath.Join(n.cfg.DataDir, "agent", "logs", name), n.log)
}

// addSessions adds the sessions of a server, or of an agent if box is nil. ctx ends when atoll stops.
func (n *Node) addSessions(ctx context.Context, box *formation.Box) error {
	allow, err := session.ParseAllowList(n.cfg.HubAllow)
	if err != nil {
		return fmt.Errorf("read hub-allow: %w", err)
	}
	s := &n.sessions
	s.site = n.newMaintenance(box != nil)
	resolver := sessions.Resolver{
		Node: n.cfg.NodeName, Address: n.addr, Nodes: n.peers,
		ClusterDNS: func() (string, netip.Addr) { return n.cfg.ClusterDomain, n.cfg.DNSAddress() },
	}
	if box != nil {
		resolver.Servers = box.Others
	}
	s.Service = sessions.New(sessions.Config{
		Recover: n.addRecovery(box != nil),
		Node:    n.cfg.NodeName, Allow: allow, Reach: n.cfg.HubReach, Audit: n.auditFile("sessions.log"),
		Backups: n.backupCommand, Admit: s.site.Admit, Reboot: sessions.RebootCommand,
		Domain: func() string { return n.cfg.ClusterDomain }, Stopping: func() bool { return ctx.Err() != nil },
		Shell:   func() (string, string) { return sessions.RootShell("/etc/passwd") },
		Resolve: resolver.Resolve, Peers: n.peers,
	})
	n.group.Add(s.Service)
	s.hosts = &hostupdates.Service{Peers: n.peers, Site: s.site, Trade: n.verdict.Verdict}
	s.hosts.Register(n.cfg, n.olderRunc().Pods, n.log)
	n.advise(s.hosts.Notes)
	n.group.Add(s.retirement.Component(retirement.Config{Node: n.cfg, Peers: n.peers, Site: s.site, Store: s.store.Load, Log: n.log}))
	n.peers.Handle("POST "+sessions.PeerPath, peers.Servers, http.HandlerFunc(s.FromServer))
	if box == nil {
		return nil
	}
	if s.rescue != nil {
		host := RescueHost{DataDir: n.cfg.DataDir, NodeName: n.cfg.NodeName, Trade: n.verdict.Verdict, Leader: s.leader, Egress: n.egress, Log: n.log}
		if len(n.cfg.HubAllow) > 0 && (n.cfg.HubReach == "admin" || n.cfg.HubReach == "operator") {
			host.Sessions = http.HandlerFunc(s.FromHub)
		}
		n.group.Add(s.rescue(host), run.Restartable())
	}
	return nil
}

func (s *sessionState) leader() (known, here bool) {
	store := s.store.Load()
	if store == nil {
		return false, false
	}
	g := store.Status().Group
	return g.Leader != 0, g.Leader != 0 && g.Leader == g.ID
}
