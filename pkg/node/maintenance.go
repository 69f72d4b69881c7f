package node

import (
	"context"
	"errors"
	"sync/atomic"

	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/operation"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/upgrade/maintenance"
)

// newMaintenance connects the site's turn to its sources, most of which start later.
func (n *Node) newMaintenance(server bool) *maintenance.Site {
	var client atomic.Value
	site := &maintenance.Site{
		Node: n.cfg.NodeName, Servers: n.knownServers, Rekey: n.rekey.Status, Upgrading: n.upgrades.Upgrading,
		PowerGate: n.ups.Gate, LowBattery: func() bool { return n.ups.State().Low },
		API: func() (api kubernetes.Interface, err error) {
			if api, ok := client.Load().(kubernetes.Interface); ok {
				return api, nil
			}
			if api, err = connect(n.paths.AdminKubeconfig); err == nil {
				client.Store(api)
			}
			return api, err
		},
		Volumes: func(ctx context.Context) ([]volumeapi.Volume, error) {
			if volumes := n.sessions.volumes.Load(); volumes != nil {
				return (*volumes).List(ctx)
			}
			return nil, errors.New("the server is starting")
		},
	}
	if server {
		n.upgrades.TakeTurn, n.upgrades.OtherNodes = site.BeginUpgrade, n.otherNodes
	}
	return site
}

func (n *Node) decideUpgrade(ctx context.Context, _ struct{}) (operation.Decision, error) {
	return n.sessions.site.ManualUpgrade(ctx), nil
}
