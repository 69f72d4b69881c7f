package node

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/failover/podfreezer"
	"github.com/atollhq/atoll/pkg/host/machine"
	"github.com/atollhq/atoll/pkg/images/imagepull"
	"github.com/atollhq/atoll/pkg/images/preload"
	"github.com/atollhq/atoll/pkg/runtime/containerd"
	"github.com/atollhq/atoll/pkg/runtime/containerd/rebuild"
	"github.com/atollhq/atoll/pkg/runtime/diskreserve"
	"github.com/atollhq/atoll/pkg/runtime/runtimeclass"
)

// addRuntime adds what holds containers. It comes before the API, so that it stops after it: until then the kubelet looks at
// containers and tells the API what it sees.
func (n *Node) addRuntime(g *run.Group) (unpacked, loader *run.Handle) {
	unpacked = g.Add(n.programs())
	databases := n.runtimeDatabases()
	n.advise(databases.Notes)
	daemon := g.Add(n.containerd(databases.Repair), run.Needs(unpacked), run.Restartable())
	g.Add(databases.Recorder(ContainerdSocket), run.Needs(daemon))
	g.Add(&diskreserve.Reserve{Dir: filepath.Join(n.paths.Containerd, "reserve"), Socket: ContainerdSocket, Log: n.log}, run.Needs(daemon), run.Restartable())
	n.archives = n.imageLoader()
	n.trouble(n.archives.Problems)
	return unpacked, g.Add(n.archives, run.Needs(daemon), run.Restartable())
}

// programs unpacks what is carried inside.
func (n *Node) programs() run.Component {
	return run.Func("programs", func(ctx context.Context, ready func()) error {
		if _, err := n.bundle.Unpack(); err != nil {
			return err
		}
		ready()
		select { // the disk has better things to do while the node starts
		case <-ctx.Done():
		case <-time.After(20 * time.Second):
			if err := n.bundle.Settle(); err != nil {
				n.log.Warn("bundled binaries not verified", "err", err)
			}
		}
		<-ctx.Done()
		return nil
	})
}

func (n *Node) runtimeDatabases() *rebuild.Databases {
	return &rebuild.Databases{
		Root: n.paths.Containerd, State: RunDir + "/containerd", Catalog: n.paths.ImageCatalog, Log: n.log,
		Inspector: []string{ownProgram, "containerd", containerd.InspectCommand},
		StopPods: func(ctx context.Context) error {
			if err := (podfreezer.Cgroups{}).KillAll(); err != nil {
				return err
			}
			if err := rebuild.ReleaseNetworks(ctx, n.bundle.Paths().CNI, "/opt/cni/bin"); err != nil {
				n.log.Warn("addresses or host ports of former pods may stay taken until a reboot", "err", err)
			}
			return nil
		},
	}
}

func (n *Node) containerd(repair func(context.Context) error) run.Component {
	b := n.bundle.Paths()
	var daemon *containerd.Daemon
	n.pulls = imagepull.New(imagepull.Config{
		File: n.cfg.PrivateRegistry, Site: func() settings.Resolved { return n.settings.Current().Accepted }, Egress: n.egress,
		HostsDir: n.paths.Registries, AuthFile: n.paths.RegistryAuth, StateDir: n.paths.PullState,
		Restart: func(ctx context.Context) error { return daemon.Restart(ctx) },
	}, n.log)
	n.trouble(n.pulls.Problems)
	daemon = containerd.New(containerd.Config{
		Settings: containerd.Settings{
			Root: n.paths.Containerd, State: RunDir + "/containerd", Socket: ContainerdSocket,
			Shim: filepath.Join(b.Bin, "containerd-shim-runc-v2"), Runc: filepath.Join(b.Bin, "runc"),
			CNIBin: b.CNI, CNIConf: n.paths.CNIConfDir, RegistryConfig: n.paths.Registries, OptDir: n.paths.ContainerdOpt,
			PauseImage: n.pauseImage(), Snapshotter: n.cfg.Snapshotter, SystemdCgroup: machine.SystemdCgroups(),
			RestrictOOM: !containerd.MayLowerOOMScore(), LogLevel: n.containerdLogLevel(), ImportGlob: n.paths.ContainerdImports,
			NVIDIARuntime: containerd.FindNVIDIARuntime(),
		},
		Executable: ownProgram, ConfigFile: n.paths.ContainerdConfig, LogFile: n.paths.ContainerdLog, Path: os.Getenv("PATH"),
		Environment: n.pulls, Repair: repair,
	}, n.log)
	return daemon
}

func (n *Node) olderRunc() *containerd.OlderRunc {
	return &containerd.OlderRunc{State: RunDir + "/containerd", Runc: filepath.Join(n.bundle.Paths().Bin, "runc")}
}

func (n *Node) runtimeClass() run.Component {
	nodes := n.informers.Core().V1().Nodes().Informer()
	return runtimeclass.Controller(containerd.NVIDIAHandler, nodes, n.asController.NodeV1().RuntimeClasses(), n.log)
}

func (n *Node) containerdLogLevel() string {
	if n.cfg.Verbosity > 0 || n.cfg.Debug {
		return "info"
	}
	return "warn"
}

func (n *Node) pauseImage() string {
	if n.cfg.PauseImage != "" {
		return n.cfg.PauseImage
	}
	return PauseImage
}

func (n *Node) imageLoader() *preload.Loader {
	cfg := preload.Config{Socket: ContainerdSocket, Snapshotter: n.cfg.Snapshotter, Folder: n.paths.Images, RecordFile: n.paths.ImageRecord}
	if n.cfg.PauseImage == "" {
		cfg.Always = []string{filepath.Join(n.bundle.Paths().Images, "pause.tar")}
	}
	return preload.New(cfg, n.log)
}
