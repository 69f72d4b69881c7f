package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/expiry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation/retire"
	"github.com/atollhq/atoll/pkg/network/nodeip"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/version"
)

// startPatience is how long a component may take before that is a problem of its own.
const startPatience = time.Minute

// statusPage is the component that answers `atoll status`. It comes first and needs nothing, so that it can tell about a node
// that does not get any further.
func (n *Node) statusPage(began time.Time) run.Component {
	collect := func(ctx context.Context) status.Report {
		if r, leaving := retire.Status(n.cfg.DataDir); leaving {
			r.Node, r.Role, r.Version, r.Since = n.cfg.NodeName, string(n.cfg.Role), version.Version, began
			return r
		}
		var trade *status.Trade
		var expiring []expiry.Certificate
		var assessing sync.WaitGroup
		if n.cfg.Role == config.Server { // beside the rest, since both wait for servers that are down
			assessing.Go(func() { trade = new(n.verdict.Verdict(ctx)) })
			assessing.Go(func() { expiring = n.verdict.Expiring(ctx) })
		}
		r := n.report(ctx, began)
		// These are about the site. They are not in report, by which an upgrade assesses this node alone.
		r.Down = n.cluster().DownWorkloads(ctx)
		if r.Healthy {
			r.Problems = append(r.Problems, n.cluster().HeartbeatProblems(ctx)...)
		}
		assessing.Wait()
		r.Trade = trade
		for _, c := range expiring {
			r.Problems = append(r.Problems, status.Problem{Severity: status.Degraded, Text: c.Text(r.Now), Remedy: c.Remedy})
		}
		if f := n.fitness.Load(); f != nil && f.QuorumInReach() {
			health.WithdrawRecovery(&r)
		}
		r.Conclude()
		return r
	}
	brief := func() status.Report {
		r := status.Report{Node: n.cfg.NodeName, Role: string(n.cfg.Role), Version: version.Version, Since: began, Now: time.Now()}
		if n.addr.IsValid() {
			r.Address = n.addr.String()
		}
		if f := n.fitness.Load(); f != nil {
			for _, err := range f.Problems() {
				r.Problems = append(r.Problems, status.FromError(status.Failing, err))
			}
		}
		return r
	}
	return status.New(StatusSocket, health.Bounded(collect, brief), n.onSocket(), n.log)
}

// ails is why this node does not do its work; empty when it does.
func (n *Node) ails() string {
	return health.FirstFailure(n.report(context.Background(), time.Time{}).Problems)
}

func (n *Node) report(ctx context.Context, began time.Time) status.Report {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	r := status.Report{
		Node: n.cfg.NodeName, Role: string(n.cfg.Role), Version: version.Version,
		Since: began, Now: time.Now(), Components: n.components(),
	}
	if n.addr.IsValid() {
		r.Address = n.addr.String()
	} else {
		r.Problems = append(r.Problems, status.FromError(status.Failing, fmt.Errorf("waiting for the network: %w", nodeip.ErrNoAddress)))
	}
	r.Problems = append(r.Problems, DiskProblems(n.cfg.DataDir)...)
	r.Problems = append(r.Problems, health.SystemDiskProblems(n.cfg.DataDir)...)
	for _, p := range n.pkiProblems() {
		r.Problems = append(r.Problems, status.Problem{Severity: status.Degraded, Text: p.Text, Remedy: p.Remedy})
	}
	r.Problems = append(r.Problems, status.OfComponents(r.Components, r.Now, startPatience)...)
	r.Manifests = n.manifestFiles()
	r.Shared, r.Clock = n.vip.Status(), n.clockStatus()
	n.mu.Lock()
	servers, host := n.servers, n.host
	n.mu.Unlock()
	if servers != nil {
		r.Servers = servers(ctx)
	}
	r.Problems = append(r.Problems, n.health.Problems(r.Servers)...)
	if _, ok := nodeip.DefaultRouteAddress(nil); !ok {
		r.Problems = append(r.Problems, status.Problem{Severity: status.Note, Text: "there is no default route: nothing outside the LAN is reachable", Remedy: "check the router and its cable if the site should be online"})
	}
	r.Problems = append(r.Problems, n.cluster().Problems(ctx, &r)...)
	r.Problems = append(r.Problems, host...)
	r.Conclude()
	return r
}

// trouble adds somebody who is asked for what works only in part.
func (n *Node) trouble(sources ...func() []error) { n.health.Register(status.Degraded, sources...) }

// advise adds somebody who is asked for what works, and might one day not.
func (n *Node) advise(sources ...func() []error) { n.health.Register(status.Note, sources...) }

// note shows err on the status page for as long as the process runs. It does nothing for nil.
func (n *Node) note(err error) { n.advise(ifAny(func() error { return err })) }

// manifestFiles tells how the files of the manifests are doing.
func (n *Node) manifestFiles() []status.Manifest {
	n.mu.Lock()
	site := n.site
	n.mu.Unlock()
	if site == nil {
		return nil
	}
	var out []status.Manifest
	for _, f := range site.Status() {
		out = append(out, status.Manifest{Path: f.Path, State: string(f.State), Objects: f.Objects, Since: f.Since, Warnings: f.Warnings})
	}
	return out
}

// components lists all parts, those of a joined agent in the place of the part that runs them.
func (n *Node) components() []run.Status {
	parts := n.group.Status()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.member != nil {
		parts = append(parts, n.member.Status()...)
	}
	return parts
}

func (n *Node) pkiProblems() []pki.Problem {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pkiNow
}

// cluster returns the API clients that the node has so far.
func (n *Node) cluster() health.Cluster {
	n.mu.Lock()
	defer n.mu.Unlock()
	return health.Cluster{NodeName: n.cfg.NodeName, Kubelet: n.asKubelet, Controller: n.asController, Versions: n.versions, Correct: n.endpoints.CorrectPods}
}
