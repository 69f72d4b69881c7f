package node

import (
	"context"
	"time"

	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/node/internal/backup"
	"github.com/atollhq/atoll/pkg/run"
	"github.com/atollhq/atoll/pkg/snapshot"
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
	keeper := snapshot.NewKeeper(snapshot.KeeperConfig{
		Maker:    n.snapshotMaker(site, plan),
		Schedule: plan.Schedule, Keep: n.cfg.SnapshotRetention, Leading: site.leads.Settled,
		Share: func(ctx context.Context) error {
			_, err := snapshot.ShareKey(ctx, site.client, n.cfg.DataDir)
			return err
		},
		Record:  func(ctx context.Context) (snapshot.Record, error) { return snapshot.ReadRecord(ctx, site.client) },
		Outside: plan.Bucket != nil || len(n.cfg.SnapshotCopies) > 0,
		Places:  func() []snapshot.Place { return n.snapshotPlaces(site, plan.Bucket) },
	}, n.log)
	n.trouble(keeper.Problems)
	n.advise(keeper.Notes)
	g.Add(keeper, run.Needs(store), run.Restartable())
}

// snapshotPlaces are the other servers, and the folders and the bucket that the owner named.
func (n *Node) snapshotPlaces(site *siteServer, bucket *snapshot.Bucket) (places []snapshot.Place) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	list, err := site.members.Members(ctx)
	if err != nil {
		n.log.Debug("snapshots are not copied to other servers now", "err", err)
	}
	for _, m := range list {
		if box := formation.BoxOf(m.PeerURLs); box != "" && box != site.box.Fingerprint() {
			places = append(places, snapshot.Place{Name: m.Name, Store: backup.Peer(box, site.box.Client())})
		}
	}
	for _, dir := range n.cfg.SnapshotCopies {
		share := snapshot.Folder{Dir: dir, Share: true}
		places = append(places, snapshot.Place{Name: dir, Store: share, SignerOf: share.SignerOf})
	}
	if bucket != nil {
		places = append(places, snapshot.Place{Name: bucket.Name(), Store: bucket, SignerOf: bucket.SignerOf})
	}
	return places
}
