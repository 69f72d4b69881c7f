package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/formation/retire"
	"github.com/atollhq/atoll/pkg/upgrade/upgrader"
)

// errAgain is the failure of a part that wants the node to start anew, in an environment that has changed.
var errAgain = errors.New("starting again")

// again is told how the node has ended. When that was only to start anew, this program takes the place of the process: it needs no init system for that,
// and one that there is sees a service that runs on.
func (n *Node) again(ctx context.Context, err error) error {
	if _, retired := retire.Marked(n.cfg.DataDir); !errors.Is(err, errAgain) && !retired || ctx.Err() != nil {
		return err
	}
	n.log.Warn("all components have stopped for a restart", "why", err)
	return fmt.Errorf("%w: %w", err, syscall.Exec(upgrader.RunningBinary(), os.Args, n.environ))
}

// addLANWatch restarts the node when the machine's address changes. An address set with --node-ip is never changed.
func (n *Node) addLANWatch() {
	n.trouble(n.ip.Problems)
	if len(n.cfg.NodeIP) > 0 {
		return
	}
	n.group.Add(run.Func("lan", func(ctx context.Context, ready func()) error {
		ready()
		if err := n.ip.Watch(ctx); err != nil {
			return fmt.Errorf("%w: %w", errAgain, err)
		}
		return nil
	}))
}
