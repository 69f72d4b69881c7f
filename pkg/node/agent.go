package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atollhq/atoll/internal/lean"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/host/timesync/clocksync"
	"github.com/atollhq/atoll/pkg/node/apiservers"
	"github.com/atollhq/atoll/pkg/node/join"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/status/health"
)

// RunAgent runs a node without control plane until ctx ends or a part fails that cannot be started again.
func (n *Node) RunAgent(ctx context.Context) error {
	began := time.Now()
	if err := n.prepare(ctx, began); err != nil {
		return err
	}
	if err := n.openKeys(); err != nil {
		return err
	}
	if err := n.machine(); err != nil {
		return err
	}
	token, finder, err := join.FromToken(n.cfg, n.ip.NotMainLAN, n.log)
	if err != nil {
		return err
	}
	cfg := formation.AgentConfig{
		DataDir: n.cfg.DataDir, Server: n.cfg.ServerURL(), Token: token, NodeName: n.cfg.NodeName, Clock: n.clock, Addresses: n.addresses,
	}
	if finder != nil {
		cfg.Locate, cfg.Seen = finder.Find, finder.Servers
	}
	agent := formation.NewAgent(cfg, n.log)
	if finder != nil {
		finder.Silent = agent.Silent
	}
	n.trouble(asTrouble(agent.Problem), asTrouble(n.clock.Problem))

	n.group.Log = n.log
	n.group.Add(n.statusPage(began))
	n.addLANWatch()
	if err := n.addSessions(ctx, nil); err != nil {
		return err
	}
	n.group.Add(lean.New(n.log))
	n.group.Add(lean.NewSlack(n.log))
	n.group.Add(lean.NewIdle(n.log))
	n.group.Add(lean.NewPriority(n.log))
	times := clocksync.Joined(agent)
	if finder != nil {
		times = clocksync.Discovered(finder)
	}
	n.group.Add(n.timeWatchOfAgent(times))
	n.group.Add(n.upgrades.Component(n.trying))
	if finder != nil {
		n.group.Add(finder)
	}
	rekey, problems := n.rekey.Agent(func() []string { return apiservers.HostPorts(agent.Servers()) }, finder != nil)
	n.trouble(problems)
	n.group.Add(rekey)
	// The rest can only be made when the cluster's facts are known, so this part runs a group of its own.
	n.group.Add(run.Func("member", func(ctx context.Context, ready func()) error {
		n.time.AwaitPlausible(ctx)
		cluster, err := agent.Join(ctx)
		if err == nil {
			ready()
			err = n.runMember(ctx, agent, cluster, began)
		}
		if errors.Is(err, formation.ErrNameTaken) { // the site has long replaced the pods of this machine
			return errors.Join(fmt.Errorf("%w: %w", errAgain, err), failover.Cgroups{}.KillAll())
		}
		return err
	}), run.StopWithin(18*time.Second))
	return n.again(ctx, n.group.Run(ctx))
}

// runMember runs the parts of an agent that has joined.
func (n *Node) runMember(ctx context.Context, agent *formation.Agent, cluster formation.Cluster, began time.Time) error {
	if err := n.adopt(cluster); err != nil {
		return err
	}
	n.trouble(n.rangesTrouble)
	members := run.Group{Log: n.log}
	n.mu.Lock()
	n.member = &members
	n.mu.Unlock()
	members.Add(agent.Keeper(), run.Restartable())
	members.Add(health.ClockWatch(time.Now, clockWatchEvery))
	members.Add(run.Func("name", func(ctx context.Context, ready func()) error {
		ready()
		return agent.KeepName(ctx)
	}))
	proxy := members.Add(n.apiProxy(agent.Servers))
	minor := members.Add(n.agentMinor(), run.Needs(proxy))
	joined := members.Add(run.Func("site", func(ctx context.Context, ready func()) error {
		ready()
		<-ctx.Done()
		return nil
	}), run.Needs(proxy, minor))
	unpacked, loader := n.addRuntime(&members)
	if err := n.addWorkload(&members, unpacked, loader, joined, joined); err != nil {
		return err
	}
	if err := n.addIngress(&members, unpacked, joined, nil); err != nil {
		return err
	}
	members.Add(n.sharedInformers(), run.Needs(joined))
	members.Add(n.readiness(&members, began, ""), run.Needs(joined))
	members.Add(n.followUpgrades(agent.FetchProgram), run.Needs(joined), run.Restartable())
	n.addDNSDrain(&members)
	return members.Run(ctx)
}

// adopt takes over what the site decides for all its nodes.
func (n *Node) adopt(c formation.Cluster) error {
	if len(c.ClusterCIDRs) == 0 || len(c.ServiceCIDRs) == 0 || len(c.ClusterDNS) == 0 {
		return remedy.Wrap(fmt.Errorf("the server's answer lacks the address ranges of the cluster"), "bring server and agent to the same version of atoll")
	}
	n.cfg.ClusterCIDR, n.cfg.ServiceCIDR, n.cfg.ClusterDNS = c.ClusterCIDRs[0], c.ServiceCIDRs[0], c.ClusterDNS[0]
	n.cfg.ClusterDomain, n.cfg.FlannelBackend, n.cfg.Disable = c.Domain, c.FlannelBackend, c.Disable
	if err := pki.WriteNodeKubeconfigs(n.cfg.DataDir, n.proxyURL()); err != nil {
		return err
	}
	return n.connectNode()
}
