package node

import (
	"context"
	"errors"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/upgrader"
)

// ownProgram is the program that runs, whatever its file has become.
const ownProgram = upgrader.OwnBinary

// GuardUpgrade is what the old program does beside a new one: args are those after upgrade.GuardCommand.
func GuardUpgrade(args []string) error { return upgrader.Guard(args) }

// followUpgrades returns the component that upgrades an agent when its Node object requests another binary.
func (n *Node) followUpgrades(fetch upgrader.FetchFunc) run.Component {
	return n.upgrades.Follow(upgrader.FollowConfig{
		NodeName: n.cfg.NodeName, Nodes: n.informers.Core().V1().Nodes().Lister(), Client: n.asKubelet, Fetch: fetch,
	}, n.log)
}

// siteServers lists the servers whose majority keeps the site going; none with somebody else's datastore.
func (n *Node) siteServers(ctx context.Context) ([]status.Server, error) {
	if n.externalDatastore() {
		return nil, nil
	}
	n.mu.Lock()
	servers := n.servers
	n.mu.Unlock()
	if servers != nil {
		if list := servers(ctx); len(list) > 0 {
			return list, nil
		}
	}
	return nil, errors.New("the servers of the site are not known")
}
