package node

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/images/holder"
	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/stager"
	"github.com/atollhq/atoll/pkg/images/store"
	"github.com/atollhq/atoll/pkg/kube/kubelet"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// addSiteImages adds the components by which nodes share images, and sets n.stager, which only the fleet agent of a
// server runs. The result is ready when the kubelet's image service answers. configured is ready when containerd may
// pull.
func (n *Node) addSiteImages(g *run.Group, configured *run.Handle) (*run.Handle, error) {
	images, err := store.New(store.Config{
		Socket: ContainerdSocket, Snapshotter: n.cfg.Snapshotter, Root: n.paths.Containerd, Downloads: n.paths.ImageDownloads,
		Node: n.cfg.NodeName,
	})
	if err != nil {
		return nil, err
	}
	informer := n.informers.Core().V1().Nodes()
	lister := informer.Lister()
	nodes := func() []*corev1.Node {
		all, _ := lister.List(labels.Everything()) // listers do not fail
		return all
	}
	n.peers.UseNodes(nodes)
	log := n.log.With("component", "staged-images")
	neighbours, asServer := &peer.Client{Peers: n.peers, As: peers.PodNodes}, &peer.Client{Peers: n.peers, As: peers.PodServers}
	local := holder.New(holder.Config{
		Store: images, Neighbours: neighbours, File: n.paths.StagedImages, Archives: n.archives.ArchivesOf, Log: log,
	})
	n.stager = stager.New(stager.Config{
		Self: n.cfg.NodeName, Nodes: nodes, Store: images, Neighbours: asServer, Log: log,
		Credentials: kubelet.PullCredentials, KubeletMayPull: n.kubeletArg("image-credential-provider-config") != "",
		Worker: func(node string) peer.Worker {
			if node == n.cfg.NodeName {
				return local
			}
			return asServer.Worker(node)
		},
	})
	wake := func(any) { n.stager.Wake() }
	_, err = informer.Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: wake, UpdateFunc: func(_, node any) { wake(node) }, DeleteFunc: wake,
	})
	if err != nil {
		return nil, err
	}
	n.trouble(local.Problems, local.Damaged, n.stager.Problems)
	n.advise(local.Notes, local.DamagedUnused)

	peer.Register(n.peers, local.Library(), local)
	holding := g.Add(local, run.Needs(configured), run.Restartable())
	g.Add(run.Func("image-peers", n.peers.Run), run.Needs(holding), run.Restartable())
	return g.Add(run.Func("image-service", func(ctx context.Context, ready func()) error {
		return local.ServeKubelet(ctx, layout.ImageSocket, ready)
	}), run.Needs(holding), run.Restartable()), nil
}

// kubeletArg returns the value that the user has given to one of the kubelet's flags.
func (n *Node) kubeletArg(name string) string { return process.Args{}.With(n.cfg.KubeletArgs)[name] }

// kubeletImageSocket is empty if the user has pointed the kubelet at another runtime, which has its own images.
func (n *Node) kubeletImageSocket() string {
	if n.kubeletArg("container-runtime-endpoint") != "" {
		return ""
	}
	return layout.ImageSocket
}
