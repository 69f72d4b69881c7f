package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/security/profile"
)

// chooseProfile must follow the loading of the site's settings, and precede all components.
func (n *Node) chooseProfile() {
	n.profile = profile.New(n.cfg.Profile, n.settings)
	n.cfg.Profile = n.profile.Running()
	n.trouble(n.profile.Problems)
	n.note(kubeargs.ProfileOverrides(n.cfg))
}

func (n *Node) followProfile() run.Component {
	return run.Func("profile", func(ctx context.Context, ready func()) error {
		ready()
		if !n.profile.AwaitRestart(ctx, n.admitRestart) {
			return nil
		}
		return fmt.Errorf("%w: the site's profile has changed", errAgain)
	})
}

func (n *Node) admitRestart(ctx context.Context) error {
	if n.cfg.Role == config.Agent { // agents take no turns, but a restart would spoil the trial of a new binary
		return n.upgrades.Exclusive(ctx, func(context.Context) error { return nil })
	}
	if reason := n.restartGate(ctx); reason != "" {
		return errors.New(reason)
	}
	return n.upgrades.ReserveRestart(ctx)
}

func (n *Node) kubeletArgs() process.Args {
	protect, err := kubeargs.ProtectKernel(n.cfg, kubeargs.HostKernel())
	n.note(err)
	return kubeargs.Kubelet(n.cfg, n.paths, n.addr).With(protect)
}
