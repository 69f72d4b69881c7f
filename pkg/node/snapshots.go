package node

import (
	"context"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/node/backup"
	"github.com/atollhq/atoll/pkg/version"
)

// snapshotMaker saves the site as this server has it.
func (n *Node) snapshotMaker(site *siteServer, plan backup.Plan) snapshot.Maker {
	return snapshot.Maker{
		DataDir: n.cfg.DataDir, Site: site.token.Site(), Node: n.cfg.NodeName, Program: version.Version,
		Datastore: snapshot.FromEtcd(site.client), Check: datastore.CheckSnapshot, Recipients: plan.Recipients, Folder: snapshot.Folder{Dir: n.cfg.SnapshotPath()},
	}
}

// addSnapshots adds what saves the site by schedule and keeps copies on all servers.
func (n *Node) addSnapshots(g *run.Group, site *siteServer, plan backup.Plan, store *run.Handle) {
	copies := backup.Destinations{Self: site.box, Members: site.members.Members, Directories: n.cfg.SnapshotCopies, Bucket: plan.Bucket, Log: n.log}
	copies.Paused = func() bool { return n.backups.Load().UplinkPaused() }
	keeper := snapshot.NewKeeper(snapshot.KeeperConfig{
		Maker:    n.snapshotMaker(site, plan),
		Schedule: plan.Schedule, Keep: n.cfg.SnapshotRetention, Leading: site.leads.Settled,
		Share: func(ctx context.Context) error {
			_, err := snapshot.ShareKey(ctx, site.client, n.cfg.DataDir)
			return err
		},
		Record: func(ctx context.Context) (snapshot.Record, error) { return snapshot.ReadRecord(ctx, site.client) },
		Sole: func() bool { // a backup has a snapshot of its own, for the owner's key
			return (plan.Bucket != nil || len(n.cfg.SnapshotCopies) > 0) && n.settings.Current().Accepted.Spec.Backups == nil
		},
		Places: copies.List,
	}, n.log)
	n.trouble(keeper.Problems)
	g.Add(keeper, run.Needs(store), run.Restartable())
}
