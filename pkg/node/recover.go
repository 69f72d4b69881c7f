package node

import (
	"context"
	"errors"

	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/node/recovery"
)

// RecoverSurvivor makes the stopped server with this data directory a site of its own, and returns a summary for the
// operator. Unless leaveLiving is set, it refuses while the site runs without this server or could run with it.
func RecoverSurvivor(ctx context.Context, dataDir string, leaveLiving bool) (string, error) {
	return recovery.Survivor(ctx, dataDir, leaveLiving)
}

// DescribeLoss says what a recovery of the stopped server with this data directory would lose.
func DescribeLoss(dataDir string) string { return recovery.DescribeLoss(dataDir) }

// addRecovery lets a running server recover itself. It returns nil for a node without a datastore.
func (n *Node) addRecovery(server bool) func(context.Context, survivor.Request) (survivor.Report, error) {
	if !server || n.externalDatastore() {
		return nil
	}
	n.group.Add(n.sessions.recovery.Component(recovery.Config{Node: n.cfg.NodeName, Paths: n.paths, Restart: errAgain, Log: n.log}))
	return n.sessions.recovery.Do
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
	// The cleanup removes the marker, from which a restarted server learns that the records of volumes are outdated.
	confirm := func(ctx context.Context) error {
		if volumes := n.replicatedVolumes(); volumes != nil && !volumes.Marked() {
			return errors.New("the records of replicated volumes are not marked as restored yet")
		}
		return site.store.Confirm(ctx)
	}
	return recovery.Cleanup{
		Marker: n.paths.Restored, NodeName: n.cfg.NodeName, Client: n.asController, Confirm: confirm, Members: site.members.Boxes, Log: n.log,
	}.Component()
}
