package node

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"filippo.io/age"

	repository "github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/internal/s3"
	"github.com/atollhq/atoll/pkg/backup/sitebackup"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/egress"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/node/backup"
	"github.com/atollhq/atoll/pkg/node/recovery"
	"github.com/atollhq/atoll/pkg/status"
)

// RestoreVolumesMark is the file, below the data directory, by which `atoll snapshot restore` asks the site to restore
// its lost volumes from their backups.
const RestoreVolumesMark = "server/restore-volumes"

// addBackups adds the backups of replicated volumes. It must follow addVolumes.
func (n *Node) addBackups(g *run.Group, site *siteServer, plan backup.Plan, own *run.Handle) {
	dir := filepath.Join(n.cfg.DataDir, "server", "backups")
	maker := n.snapshotMaker(site, plan)
	maker.Folder = snapshot.Folder{Dir: filepath.Join(dir, "snapshot")}
	service := sitebackup.New(sitebackup.Config{
		Node: n.cfg.NodeName, Site: site.token.Site(), Log: n.log,
		CacheDir: filepath.Join(dir, "cache"), RestoredMark: filepath.Join(n.cfg.DataDir, RestoreVolumesMark), RecoveredMark: n.paths.Recovered,
		Settings: func() *settings.Backups { return n.settings.Current().Accepted.Spec.Backups },
		Leads:    site.leads.Settled,
		SiteKey: func(ctx context.Context) (*age.X25519Identity, error) {
			return backup.SiteKey(ctx, site.client, n.cfg.DataDir)
		},
		FormerKeys: func() ([]*age.X25519Identity, error) { return backup.FormerKeys(n.cfg.DataDir) },
		Snapshot: func(ctx context.Context, recipients []age.Recipient) (*os.File, error) {
			return backup.SnapshotFile(ctx, maker, recipients)
		},
		Freeze: func(ctx context.Context, volume string) (sitebackup.View, error) {
			return n.volumes.Freeze(ctx, volume)
		},
		Reopen: func(ctx context.Context, volume string) error {
			_, err := n.volumes.Recover(ctx, volume)
			return err
		},
		Closed: n.whyClosed, MixedVersions: n.mixedVersions, Swaps: n.volumes,
		Volumes: n.volumes, Claims: backup.Claims{Lister: n.asAgent, Creator: n.asController}, KV: backup.KV{Client: site.client},
		Servers: backup.Servers{Store: site.store, HTTP: site.box.Transfers()},
		Bucket:  plan.S3(), Directories: n.cfg.SnapshotCopies,
		CheckDirectory: func(ctx context.Context, dir string) error {
			_, err := snapshot.Folder{Dir: dir, Share: true}.List(ctx)
			return err
		},
	})
	n.volumes.AddResolver(service.Resolve)
	n.trouble(service.RecoveryProblems, service.Problems)
	n.advise(service.RecoveryNotes, service.Notes)
	n.sessions.recovery.Attach(recovery.Site{Store: site.store, Copies: n.volumes.OwnCopies, Backups: service})
	n.backups.Store(service)
	g.Add(service, run.Needs(own), run.Restartable())
}

// whyClosed says why the site cannot trade, apart from the restore that asks.
func (n *Node) whyClosed(ctx context.Context) error {
	verdict := n.verdict.Verdict(ctx)
	if verdict.State != status.CannotTrade {
		return nil
	}
	verdict.Reasons = slices.DeleteFunc(slices.Clone(verdict.Reasons), func(r status.TradeReason) bool { return r.Cause == status.VolumeMigrating })
	return errors.New("the site cannot trade: " + verdict.Cause().Text)
}

// serveBackupPeers must be called before the server's listener runs, which is long before the service exists.
func (n *Node) serveBackupPeers() {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if service := n.backups.Load(); service != nil {
			service.PeerHandler().ServeHTTP(w, r)
		} else {
			http.Error(w, "the server is still starting", http.StatusServiceUnavailable)
		}
	})
	n.peers.Handle(command.Path, peers.LANMembers, handler)
	n.peers.Handle(command.Path+"/", peers.LANMembers, handler)
}

// backupCommand runs what `atoll backup` sends to the status socket, and `atoll fleet site backups` through the hub.
func (n *Node) backupCommand(ctx context.Context, r command.Request) (command.Response, error) {
	service := n.backups.Load()
	if service == nil {
		return command.Response{}, remedy.Wrap(errors.New("this node does not run backups"),
			"run the command on a server that has started; a site with an external datastore has no backups")
	}
	return service.Do(ctx, r)
}

// BackupBucket returns the backups in the bucket of a server's settings, or nil if the settings name no bucket.
func BackupBucket(cfg config.Config) (repository.Destination, error) {
	plan, err := backup.NewPlan(cfg, func() egress.Policy { return egress.Policy{Environ: os.Environ()} })
	if err != nil || plan.Bucket == nil {
		return nil, err
	}
	bucket, err := s3.New(*plan.S3())
	return repository.Bucket{S3: bucket}, err
}
