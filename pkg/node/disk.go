package node

import (
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/security/diskpeers"
	"github.com/atollhq/atoll/pkg/security/unlock"
)

// UseDisk gives a node its unlocked disk before it runs.
func (n *Node) UseDisk(disk *unlock.Disk) {
	n.disk = disk
	cfg := n.cfg
	n.trouble(disk.Problems, func() []error { return disk.Leaks(cfg) })
}

func (n *Node) addDiskKeys(g *run.Group) {
	if n.disk != nil {
		g.Add(diskpeers.Follow(n.disk, n.cfg.NodeName, n.informers.Core().V1().Nodes(), n.asKubelet), run.Restartable())
	}
}
