package node

import (
	"context"
	"fmt"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/node/internal/recovery"
	"github.com/atollhq/atoll/pkg/run"
	"github.com/atollhq/atoll/pkg/status"
)

// RecoverSurvivor makes the stopped server with this data directory a site of its own, and returns a summary for the
// operator. Unless leaveLiving is set, it refuses while the site runs without this server or could run with it.
func RecoverSurvivor(ctx context.Context, dataDir string, leaveLiving bool) (string, error) {
	return recovery.Survivor(ctx, dataDir, leaveLiving)
}

// Rejoin makes the stopped server with this data directory leave its datastore cluster. Its next start moves the data
// aside and joins the site as a new server.
func Rejoin(ctx context.Context, dataDir string) (string, error) {
	return recovery.Rejoin(ctx, dataDir)
}

// Stopped returns nil when no node answers on any of the sockets.
func Stopped(ctx context.Context, sockets ...string) error { return recovery.Stopped(ctx, sockets...) }

// forgetFormerBoxes deletes the Node objects of the servers in a restored snapshot.
func (n *Node) forgetFormerBoxes(site *siteServer) run.Component {
	return recovery.Cleanup{
		Marker: n.paths.Restored, NodeName: n.cfg.NodeName, Client: n.asController, Confirm: site.store.Confirm, Members: site.members.Boxes, Log: n.log,
	}.Component()
}

// servers lists the members of the datastore for the status page.
func (s *siteServer) servers(ctx context.Context) []status.Server {
	if s.store == nil || !s.store.Status().Serving { // somebody else's datastore knows no servers, and an etcd is not even behind our socket
		return nil
	}
	list, err := s.members.Members(ctx)
	if err != nil {
		return nil
	}
	g := s.store.Status().Group
	var out []status.Server
	for _, m := range list {
		server := status.Server{ID: fmt.Sprintf("%x", m.ID), Box: formation.BoxOf(m.PeerURLs), Name: m.Name, Role: "voter", Leader: m.ID == g.Leader, Here: m.ID == g.ID}
		if m.IsLearner {
			server.Role = "learner"
		}
		switch {
		case server.Here:
			server.State = "alive"
		case g.Leader == g.ID || server.Leader: // a follower hears the leader only
			server.State = "silent"
			for _, p := range g.Peers {
				if p.ID == m.ID && p.Reachable {
					server.State = "alive"
				}
			}
		default:
			server.State = "unknown"
		}
		out = append(out, server)
	}
	return out
}
