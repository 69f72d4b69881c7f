package node

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"

	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/kube/election"
	"github.com/atollhq/atoll/pkg/kube/kubelet"
	"github.com/atollhq/atoll/pkg/volume/admin"
	"github.com/atollhq/atoll/pkg/volume/controller"
	"github.com/atollhq/atoll/pkg/volume/localpath"
	"github.com/atollhq/atoll/pkg/volume/metrics"
	"github.com/atollhq/atoll/pkg/volume/migrate"
	"github.com/atollhq/atoll/pkg/volume/snapshots"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

// volumeReportPath is where a server tells the others about its disk and its copies.
const volumeReportPath = "/v1-atoll/volumes"

// addVolumes adds the replicated volumes. own is ready when the API knows their rights.
func (n *Node) addVolumes(g *run.Group, site *siteServer, turns migrate.Turns, unpacked, store, own *run.Handle) error {
	// As administrator, because the snapshot controller installs its CustomResourceDefinitions.
	cfg, err := clientcmd.BuildConfigFromFlags("", n.paths.AdminKubeconfig)
	if err != nil {
		return fmt.Errorf("read %s: %w", n.paths.AdminKubeconfig, err)
	}
	cfg.QPS, cfg.Burst = 50, 100
	client, err := dynamic.NewForConfig(cfg)
	if err != nil {
		return err
	}
	core := n.informers.Core().V1()
	snapshotter := &snapshots.Controller{
		Client: client, Claims: core.PersistentVolumeClaims().Lister(), Volumes: core.PersistentVolumes().Lister(), Log: n.log,
	}
	bundle := n.bundle.Paths()
	volumes := controller.New(controller.Config{
		Node: n.cfg.NodeName, Address: n.addr.String(),
		Dir: n.paths.Volumes, RunDir: filepath.Join(RunDir, "volumes"), KubeletDir: KubeletDir,
		Replicator: filepath.Join(bundle.Bin, supervisor.BinaryName), ToolsDir: bundle.Aux, SecretFile: n.paths.ServerCA.Key,
		Datastore: site.client, Confirm: site.store.Confirm, Leads: site.leads.Leads, Restored: exists(n.paths.Restored),
		Quorum:  func() bool { return site.store.Status().Group.Leader != 0 },
		Members: site.volumeMembers, Peers: site.box.Client(), Recovery: n.sessions.recovery.Last,
		Client: n.asController, Informers: n.informers, CopyTree: migrate.CopyInChild, WithoutClass: n.cfg.Disabled(config.ReplicatedStorage),
		LocateVolume: localpath.Locator(n.cfg.StoragePath()), Admit: snapshotter.AdmitClaim, WithoutDefault: !n.hasAutomaticClass(), Turns: turns,
		RestoreTurns: migrationTurns{n: n, op: operation.Restore},
	}, n.log)
	n.mu.Lock()
	n.volumes = volumes
	n.mu.Unlock()
	n.trouble(volumes.Problems)
	n.advise(volumes.Notes)
	g.Add(volumes, run.Needs(unpacked, store), run.Restartable())
	if err := kubelet.ExportMetrics(metrics.Collector(n.cfg.NodeName, volumes.List)); err != nil {
		n.log.Warn("the metrics of volumes are not exported", "err", err)
	}

	snapshotter.Site = volumes
	volumes.AddResolver(snapshotter.Resolve)
	g.Add(election.Follow(election.FollowConfig{
		Name: "volume-snapshots", Leads: func() bool { return volumes.Active() && site.leads.Settled() }, Confirm: site.leads.Confirm,
	}, func(ctx context.Context) error {
		snapshotter.Run(ctx)
		return nil
	}, n.log), run.Needs(own), run.Restartable())
	return nil
}

// hasAutomaticClass reports whether the site has both kinds of volume, between which the default class chooses.
func (n *Node) hasAutomaticClass() bool {
	return !n.externalDatastore() && !n.cfg.Disabled(config.ReplicatedStorage) && !n.cfg.Disabled(config.LocalStorage)
}

func (s *siteServer) volumeMembers() (out []controller.Member) {
	for _, m := range s.store.Members() {
		if m.Name != "" { // empty until a new member has started
			out = append(out, controller.Member{Name: m.Name, ReportURL: formation.PathOn(formation.BoxOf(m.PeerURLs), volumeReportPath)})
		}
	}
	return out
}

// replicatedVolumes is nil on an agent, with an external datastore, and until the server belongs to a site.
func (n *Node) replicatedVolumes() *controller.Controller {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.volumes
}

func (n *Node) serveVolumeReport(w http.ResponseWriter, r *http.Request) {
	if volumes := n.replicatedVolumes(); volumes != nil {
		volumes.ServeReport(w, r)
		return
	}
	http.NotFound(w, r)
}

func (n *Node) serveVolumeCommands(w http.ResponseWriter, r *http.Request) {
	if volumes := n.replicatedVolumes(); volumes != nil {
		admin.Handler(volumes).ServeHTTP(w, r)
		return
	}
	http.NotFound(w, r)
}
