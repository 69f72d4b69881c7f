package node

import (
	"context"

	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/host/diskqueue"
	"github.com/atollhq/atoll/pkg/host/hardware"
	"github.com/atollhq/atoll/pkg/host/machine"
	"github.com/atollhq/atoll/pkg/kube/kubelet"
	"github.com/atollhq/atoll/pkg/network/synrepeat"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/runtime/shimgroups"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/trade/needed"
	"github.com/atollhq/atoll/pkg/trade/oom"
	"github.com/atollhq/atoll/pkg/trade/podguard"
	"github.com/atollhq/atoll/pkg/volume/localpath"
)

// addWorkload adds what every node needs to run pods. api is ready when the API answers, site when it also knows the rights of our parts.
func (n *Node) addWorkload(g *run.Group, unpacked, loader, api, site *run.Handle) error {
	n.addDiskKeys(g)
	n.needed = needed.New(n.asAgent, n.informers.Core().V1())
	evictions := &kubelet.Evictions{Spared: n.needed.Spared}
	disks := diskqueue.Find(n.cfg.DataDir, n.paths.Volumes, n.cfg.StoragePath())
	queues := diskqueue.New(disks, n.log)
	g.Add(queues)
	guard := podguard.New(podguard.Config{
		Node: n.cfg.NodeName, Server: n.cfg.Role == config.Server, Disks: disks, Core: n.informers.Core().V1(),
		Needed: n.needed, Kubelet: evictions, Client: n.asKubelet, Log: n.log,
	})
	evictions.Leaked = guard.Leaked
	n.diskLoad.queues.Store(queues)
	n.diskLoad.guard.Store(guard)
	n.advise(guard.Problems)
	g.Add(guard, run.Needs(site))
	kills := &health.MemoryKills{
		Node: n.cfg.NodeName, Pods: n.informers.Core().V1().Pods().Lister(), Events: n.asKubelet.CoreV1().Events(""),
		CountFile: layout.RunDir + "/memory-kills", Spared: n.needed.Spared, Log: n.log,
	}
	n.advise(kills.Problems)
	g.Add(kills)
	teamDrops := n.addNetwork(g, api, site, unpacked)
	g.Add(synrepeat.New(n.cfg.ClusterCIDR, n.log), run.Needs(site))
	if err := n.addNetworkFilter(g, unpacked, teamDrops); err != nil {
		return err
	}
	if !n.cfg.Disabled(config.LocalStorage) {
		volumes := localpath.New(localpath.Config{Client: n.asAgent, NodeName: n.cfg.NodeName, Folder: n.cfg.StoragePath()}, n.log)
		n.trouble(volumes.Problems)
		g.Add(volumes, run.Needs(site), run.Restartable())
	}
	configured := n.followSiteSettings(g, api, loader) // a blank node must pull nothing before
	n.addTelemetry(g, kills.Uncounted)
	host := hardware.Config{
		Node: n.cfg.NodeName, DataDir: n.cfg.DataDir, VolumeDirs: []string{n.paths.Volumes, n.cfg.StoragePath()}, UPS: &n.ups,
		Settings: n.settings.Current, Nodes: n.informers.Core().V1().Nodes(), Client: n.asKubelet, Health: &n.health, Log: n.log,
	}
	hardware.Add(g, host)
	devices := hardware.AddDeviceDriver(g, host, configured)
	g.Add(n.sessions.hosts.Publisher(n.asKubelet, n.cfg.NodeName), run.Needs(api), run.Restartable())
	images, err := n.addSiteImages(g, configured)
	if err != nil {
		return err
	}
	g.Add(n.kubelet(evictions, guard), run.Needs(api, loader, configured, images, devices), run.Lingers())
	g.Add(n.followProfile(), run.Needs(configured, site))
	n.addKubeProxy(g, api, unpacked)
	n.addHostNetwork(g, unpacked)
	return n.devices.Add(g, site, n.paths, n.settings.Current, &n.health, n.log)
}

func (n *Node) kubelet(evictions *kubelet.Evictions, guard *podguard.Guard) run.Component {
	if err := machine.EnsureHosts("/etc/hosts"); err != nil {
		n.log.Warn("this host has no /etc/hosts, without which no pod starts", "err", err)
	}
	shims := shimgroups.New(ContainerdSocket, n.informers.Core().V1())
	return run.Func("kubelet", func(ctx context.Context, ready func()) error {
		reserved, err := kubelet.MemoryToReserve(n.paths.KubeletConfig, n.cfg.Role == config.Server, machine.MemoryBytes())
		if err != nil {
			return err
		}
		pids, err := kubelet.PIDShare(n.paths.KubeletConfig)
		if err != nil {
			return err
		}
		file, err := kubelet.Settings{
			ContainerdSocket: ContainerdSocket, ImageSocket: n.kubeletImageSocket(), ClusterDNS: n.cfg.DNSAddress().String(), ClusterDomain: n.cfg.ClusterDomain,
			ResolvConf: n.podResolvConf().Prepare(),
			ClientCA:   n.paths.AgentClientCA, CertFile: n.paths.KubeletServing, KeyFile: n.paths.KubeletServing,
			StaticPodDir: n.paths.StaticPods, VolumePluginDir: n.paths.VolumePlugins, SystemdCgroup: machine.SystemdCgroups(), GracefulShutdown: machine.SystemdRuns(), ProtectKernelDefaults: n.cfg.ProtectKernelDefaults,
			ReservedMemoryBytes: reserved, OOMScore: int32(oom.Score()), PIDShare: pids,
		}.File()
		if err != nil {
			return err
		}
		if _, err := atomicfile.WriteIfChanged(n.paths.KubeletConfig, file, 0o600); err != nil {
			return err
		}
		return kubelet.New(kubelet.Config{
			ConfigFile: n.paths.KubeletConfig, Args: n.kubeletArgs(), UserArgs: n.cfg.KubeletArgs, FeatureGates: kubeargs.FeatureGates,
			Evictions: evictions, Note: n.note, LocateVolume: localpath.Locator(n.cfg.StoragePath()),
			AwaitStart: func(ctx context.Context, pod types.UID) {
				guard.AwaitStart(ctx, pod)
				n.ups.AwaitStart(ctx, pod)
			},
			BeforeSandbox: func(pod types.UID) {
				err := shims.Assign(ctx, pod)
				if err != nil {
					n.log.Warn("a pod cannot share a shim, and takes more memory", "pod", pod, "err", err)
				}
			},
		}, n.log).Run(ctx, ready)
	})
}
