package node

import (
	"context"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/kube/apiserver"
	"github.com/atollhq/atoll/pkg/network/cni"
	"github.com/atollhq/atoll/pkg/network/ownports"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// containerTasks has a directory for each running container.
const containerTasks = layout.RunDir + "/containerd/io.containerd.runtime.v2.task/k8s.io"

// addOwnPorts sets n.ownPorts. The guard waits for nothing, so that it is in force before the first pod.
func (n *Node) addOwnPorts(g *run.Group, network *cni.Network) {
	n.ownPorts = ownports.New(ownports.Config{
		Node: n.cfg, Address: n.addr, Gateway: network.Address, VirtualIPs: n.vip.All,
		Core: n.informers.Core().V1(), Tasks: containerTasks, Log: n.log,
	})
	n.trouble(n.ownPorts.Problems)
	n.advise(n.ownPorts.Notes)
	g.Add(n.ownPorts, run.Restartable())
}

// portAdmission is for the API server, which is made before the guard.
func (n *Node) portAdmission() apiserver.Ports { return n.ownPorts }

func (n *Node) reclaimPorts(ctx context.Context) {
	for _, note := range ownports.ReclaimAtStart(ctx, n.cfg, containerTasks, n.log) {
		n.note(note)
	}
}
