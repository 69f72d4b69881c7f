package node

import (
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/failover/liveness"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/version"
)

// addFailover adds what lets the pods of a dead node run elsewhere, and what keeps them from running twice. The first needs the
// site's API; the second also guards a server that starts without contact to the others, so it needs nothing. It must follow addVolumes.
func (n *Node) addFailover(g *run.Group, site *siteServer, api *run.Handle) {
	core := n.informers.Core().V1()
	w := liveness.Checker{
		Node: n.cfg.NodeName, Address: n.addr, Members: site.members, Leads: site.leads.Leads, LastHeard: site.store.Heard,
		Nodes: core.Nodes().Lister(), Synced: core.Nodes().Informer().HasSynced,
		LAN: vip.OnLANOf(func() netip.Addr { return n.addr }), Log: n.log,
	}
	pods, claims, volumes := core.Pods().Lister(), core.PersistentVolumeClaims().Lister(), core.PersistentVolumes().Lister()
	movable := failover.Movable(pods, claims, volumes)
	fence := failover.NewFence(failover.FenceConfig{
		Node: n.cfg.NodeName, Client: n.asKubelet, Contact: site.store.Contact, Alone: w.Alone, Released: n.paths.FenceReleased,
		Movable: movable, Freezer: failover.Cgroups{}, Quick: site.quickFailover,
	}, n.log)
	beats := liveness.NewHeartbeat(site.box, site.store, fence)
	beating := g.Add(beats, run.Restartable())
	site.fitness = liveness.NewFitness(liveness.FitnessConfig{
		Node: n.cfg.NodeName, Address: n.addr, Store: site.store, Nodes: w.Nodes, Peers: site.box.Transfers(), Log: n.log,
		DataDir: n.cfg.DataDir, VolumeDir: n.paths.Volumes, RuntimeSocket: ContainerdSocket, Fence: fence, Volumes: n.volumes,
		Movable: movable, Heartbeat: beats, Relieving: n.diskLoad.relieving,
	})
	n.fitness.Store(site.fitness)
	n.trouble(site.fitness.Problems)
	g.Add(site.fitness, run.Restartable())
	controller := failover.New(failover.Config{
		Client: n.asController, Factory: n.informers, Leading: site.leads.Leads, Quorum: site.leads.Quorum, Heard: w.Heard, Answers: w.Answers,
		Removed: w.Removed, Movable: movable, Steady: fence.Steady, Guarded: failover.Guarded(pods, claims, volumes),
		Silence: func(node *corev1.Node) (time.Duration, bool) {
			return beats.Silence(node.Annotations[members.BoxAnnotation])
		},
		Standings: site.fitness.Standings, Claims: claims, Volumes: volumes, SoleCopies: n.volumes.SoleCopies,
		Needed: func(pod *corev1.Pod) bool { return n.needed.Of(pod) == need.Needed },
	}, n.log)
	n.trouble(controller.Problems, health.Fenced(fence.Problems))
	g.Add(controller, run.Needs(api), run.Restartable())
	g.Add(fence, run.Needs(beating), run.Restartable()) // which thus goes on until the fence has given up its quick promise
}

// addFailoverMode is ready when the site's default is known, which a new site records before its first object.
func (n *Node) addFailoverMode(g *run.Group, site *siteServer, store *run.Handle) *run.Handle {
	if n.externalDatastore() {
		return store
	}
	mode := &liveness.Mode{
		KV: site.client, Prefix: kubeargs.StoragePrefix(n.cfg), Settings: n.settings.Current,
		Nodes: n.informers.Core().V1().Nodes().Lister(), Version: version.Version,
	}
	site.quickFailover = mode.Quick
	return g.Add(mode, run.Needs(store))
}
