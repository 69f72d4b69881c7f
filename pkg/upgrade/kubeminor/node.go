package kubeminor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/version"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	pollInterval = 10 * time.Second // only while the node emulates
	callTimeout  = 30 * time.Second
)

// Node is what servers and agents have in common.
type Node struct {
	Binary Minor
	Disk   Disk
	// Emulate makes the Kubernetes components of this process, none of which has started, behave as an older minor.
	Emulate func(minor uint) error
	Restart error // a component that fails with this error restarts the process
	Log     *slog.Logger

	mu      sync.Mutex
	running Minor
	waiting string // why the node still emulates
}

// runAs chooses the minor of this process.
func (n *Node) runAs(site Minor) error {
	if err := RefuseSkip(site, n.Binary); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.running = min(site, n.Binary); n.running == n.Binary {
		return nil
	}
	n.waiting = "the upgrade is not confirmed"
	n.Log.Info("emulating the site's Kubernetes version", "binary", n.Binary, "emulated", site)
	return n.Emulate(uint(site))
}

// Running returns the minor that this process behaves as, or zero before that is chosen.
func (n *Node) Running() Minor {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.running
}

// remember does not fail, because a full disk must not keep a node from starting.
func (n *Node) remember(r record) {
	if err := n.Disk.write(r); err != nil {
		n.Log.Warn("the site's Kubernetes version is not recorded on this node", "err", err)
	}
}

func (n *Node) restart() error {
	return fmt.Errorf("%w: the site has confirmed Kubernetes %s", n.Restart, n.Binary)
}

// Notes reports the emulation, for the node's status.
func (n *Node) Notes() []error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waiting == "" {
		return nil
	}
	return []error{remedy.Wrap(fmt.Errorf("this node's Kubernetes %s emulates %s: %s", n.Binary, n.running, n.waiting),
		"wait, or run `sudo atoll upgrade --confirm --yes` on a server; after the confirmation the site cannot go back")}
}

// Agent follows the minor that the site's API serves, since a kubelet must not be newer than its API server.
type Agent struct {
	*Node
	API rest.Interface
}

// Name implements run.Component.
func (Agent) Name() string { return "kubernetes-version" }

// Run implements run.Component.
func (a Agent) Run(ctx context.Context, ready func()) error {
	r, err := a.Disk.read()
	if err != nil {
		return err
	}
	site := r.Minor
	if site < a.Binary {
		site = cmp.Or(a.served(ctx), site, a.Binary)
	}
	if err := a.runAs(site); err != nil {
		return err
	}
	a.remember(record{Minor: site})
	ready()
	if site < a.Binary {
		for range loop.Every(ctx, pollInterval) {
			if now := a.served(ctx); now >= a.Binary {
				if a.Disk.write(record{Minor: now}) == nil { // otherwise a server that still emulates could undo the restart
					return a.restart()
				}
			}
		}
	}
	<-ctx.Done()
	return nil
}

// served returns zero while no server answers.
func (a Agent) served(ctx context.Context) Minor {
	var info version.Info
	data, err := a.API.Get().AbsPath("/version").Timeout(3 * time.Second).DoRaw(ctx)
	if err != nil || json.Unmarshal(data, &info) != nil {
		return 0
	}
	return parse("v1." + info.EmulationMinor)
}

// Refuses returns why the agent must not change to a binary of this minor, or nil. The site may have moved on by several
// minors while the agent was off, so the agent's own copy does not count.
func (a Agent) Refuses(ctx context.Context, to Minor) error { return RefuseSkip(a.served(ctx), to) }

// Prepare does nothing on an agent.
func (Agent) Prepare(context.Context, Minor) error { return nil }
