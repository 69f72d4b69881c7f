package hostupdate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/prose"
)

// runPhase changes r when the phase has ended, and otherwise may say what the phase waits for.
func (c *Coordinator) runPhase(ctx context.Context, r *record, nodes []corev1.Node, open bool) (waiting error) {
	if r.Phase == choose {
		return c.choose(ctx, r, nodes, open)
	}
	i := slices.IndexFunc(nodes, func(n corev1.Node) bool { return n.Name == r.Node })
	if i < 0 {
		r.fail("%s was removed from the site during its update", r.Node)
		return nil
	}
	if !open && (r.Phase == spare || r.Phase == drain) {
		r.Phase = spare
		return errGated
	}
	host, err := c.Site.Call(ctx, r.Node, Request{ID: r.Order.ID})
	switch {
	case err != nil:
		return errors.New("the node does not answer") // the details change with each call, and each change is reported
	case !host.Configured:
		r.fail("%s has lost its host-update-command", r.Node)
	case host.Failure != "":
		r.fail("%s: %s", r.Node, host.Failure)
	case r.Phase == command:
		return c.command(ctx, r, host, open)
	case !host.Done: // a spare has taken the node's name
		r.Phase = command
	case r.Phase == verify && host.Rebooting: // the next node must not go down while this one may still fall back
		return errors.New("the new kernel is on trial")
	case r.Phase == verify:
		return c.verify(ctx, r, nodes)
	case host.Boot != r.Boot: // a power cut will do
		r.Phase, r.Baseline = verify, ""
		r.Rebooted++
	case r.Phase == spare:
		return c.spare(ctx, r, nodes)
	case r.Phase == drain:
		return c.drain(ctx, r, &nodes[i], nodes)
	case !host.Rebooting:
		return c.reboot(ctx, r, open)
	}
	return nil
}

func (c *Coordinator) choose(ctx context.Context, r *record, nodes []corev1.Node, open bool) error {
	var left, unconfigured []string
	for _, n := range nodes {
		if !slices.Contains(r.Updated, n.Name) {
			left = append(left, n.Name)
		}
	}
	switch {
	case len(nodes) == 0:
		return errors.New("no node has registered")
	case len(left) == 0:
		r.Result, r.Text = hosts.Updated, fmt.Sprintf("%s updated, %d rebooted", prose.Count(len(r.Updated), "node"), r.Rebooted)
		return nil
	case !open:
		return errGated
	case servers(nodes) < hosts.MinServers && !r.Order.AllowDowntime:
		r.fail("a site with %s is down during a reboot: add --allow-downtime", prose.Count(servers(nodes), "server"))
		return nil
	}
	volumes, err := c.checkHealth(ctx, nodes)
	if err != nil {
		return err
	}
	for _, name := range left {
		switch host, err := c.Site.Call(ctx, name, Request{ID: r.Order.ID}); {
		case err != nil:
			return fmt.Errorf("%s does not answer, or needs a newer atoll: %w", name, err)
		case host.Running || host.Rebooting:
			return fmt.Errorf("%s is still busy with an earlier update", name)
		case !host.Configured:
			unconfigured = append(unconfigured, name)
		}
	}
	if len(unconfigured) > 0 {
		r.fail("host-update-command is not set on %s: set it there, for example to apt, and restart atoll", prose.List(unconfigured))
		return nil
	}
	r.Node, r.Phase = nextNode(left, c.Self, volumes), command
	return nil
}

func (c *Coordinator) command(ctx context.Context, r *record, host Status, open bool) (err error) {
	switch {
	case host.Running:
	case host.Done && host.RebootPending:
		r.Phase, r.Boot = spare, host.Boot
	case host.Done:
		r.Phase = verify
	case !open:
		return errGated
	default:
		_, err = c.Site.Call(ctx, r.Node, Request{ID: r.Order.ID, Run: true})
	}
	return err
}

func (c *Coordinator) spare(ctx context.Context, r *record, nodes []corev1.Node) error {
	if ok, err := c.steady(ctx, nodes); !ok {
		return err
	}
	switch err := c.Site.Spare(ctx, r.Node); {
	case err == nil:
		r.Phase, r.Downtime, r.Baseline = drain, false, ""
	case r.Order.AllowDowntime && servers(nodes) < hosts.MinServers:
		r.Phase, r.Downtime = reboot, true
	default:
		return err
	}
	return nil
}

func (c *Coordinator) drain(ctx context.Context, r *record, node *corev1.Node, nodes []corev1.Node) error {
	if !node.Spec.Unschedulable { // the cordon follows this step
		return nil
	}
	switch baseline, waiting, err := c.Site.Drain(ctx, node, nodes, r.Baseline); {
	case err != nil:
		return err
	case r.Baseline == "":
		r.Baseline = baseline
	case waiting != "":
		return errors.New(waiting)
	default:
		r.Phase = reboot
	}
	return nil
}

func (c *Coordinator) reboot(ctx context.Context, r *record, open bool) error {
	if !open {
		r.Phase = spare
		return errGated
	}
	if err := c.Site.Admit(ctx, r.Node, r.Downtime); err != nil {
		return err
	}
	_, err := c.Site.Call(ctx, r.Node, Request{ID: r.Order.ID, Reboot: r.Boot})
	return err
}

func (c *Coordinator) verify(ctx context.Context, r *record, nodes []corev1.Node) error {
	if ok, err := c.steady(ctx, nodes); !ok {
		return err
	}
	*r = record{Order: r.Order, Updated: append(r.Updated, r.Node), Rebooted: r.Rebooted}
	return nil
}
