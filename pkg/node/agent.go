package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/kube/failover"
	"github.com/atollhq/atoll/pkg/lean"
	"github.com/atollhq/atoll/pkg/node/internal/clocksync"
	"github.com/atollhq/atoll/pkg/node/internal/nodeip"
	"github.com/atollhq/atoll/pkg/pki"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/run"
)

// RunAgent runs a node without control plane until ctx ends or a part fails that cannot be started again.
func (n *Node) RunAgent(ctx context.Context) error {
	began := time.Now()
	if err := n.prepare(ctx, began); err != nil {
		return err
	}
	if err := n.machine(); err != nil {
		return err
	}
	secret, err := n.cfg.JoinToken()
	if err != nil {
		return err
	}
	var token pki.Token
	var finder *formation.Finder
	if sitetoken.Is(secret.Reveal()) {
		if finder, err = n.finder(secret.Reveal()); err != nil {
			return err
		}
	} else if !secret.IsEmpty() {
		if token, err = pki.ParseToken(secret.Reveal()); err != nil {
			return err
		}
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
	times := clocksync.Joined(agent)
	if finder != nil {
		times = clocksync.Discovered(finder)
	}
	n.group.Add(n.timeWatchOfAgent(times))
	n.group.Add(n.upgrades.Component(n.trying))
	if finder != nil {
		n.group.Add(finder)
	}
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
	}), run.StopWithin(12*time.Second))
	return n.again(ctx, n.group.Run(ctx))
}

// finder looks for the servers of an agent that was given a site token.
func (n *Node) finder(text string) (*formation.Finder, error) {
	token, err := sitetoken.Parse(text)
	if err != nil {
		return nil, err
	}
	if !token.OfAgents() {
		n.log.Warn("this agent has the token of servers: whoever steals the node can make it a server and get all keys of the site", "try", "give it what `sudo atoll token agent` prints on a server")
	}
	folder := filepath.Join(n.cfg.DataDir, "agent", "etc")
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return nil, fmt.Errorf("make directory: %w", err)
	}
	return formation.NewFinder(formation.FinderConfig{Token: token, Name: n.cfg.NodeName, Folder: folder, Hints: n.cfg.ServerAddresses(), SkipLink: nodeip.NotLAN}, n.log)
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
	members.Add(run.Func("name", func(ctx context.Context, ready func()) error {
		ready()
		return agent.KeepName(ctx)
	}))
	proxy := members.Add(n.apiProxy(agent.Servers))
	joined := members.Add(run.Func("site", func(ctx context.Context, ready func()) error {
		ready()
		<-ctx.Done()
		return nil
	}), run.Needs(proxy))
	unpacked, loader := n.addRuntime(&members)
	if err := n.addWorkload(&members, unpacked, loader, joined, joined); err != nil {
		return err
	}
	if err := n.addIngress(&members, unpacked, joined, nil); err != nil {
		return err
	}
	members.Add(n.sharedInformers(), run.Needs(joined))
	members.Add(n.readiness(began, ""), run.Needs(joined))
	members.Add(n.followUpgrades(agent.FetchProgram), run.Needs(joined), run.Restartable())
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
