// Package controller keeps a node's ingress proxy in step with the site's Ingresses and Gateways.
//
// Every node translates the same objects into its own route table and needs no write in order to serve, so it serves
// without quorum. The proxy binds the real ports on all of the node's addresses, which includes the VIP while the node
// holds it. Each node lists the ports on which it serves in an annotation of its Node object. From those lists the leader
// derives status addresses, and servicelb learns which ports it must not give away.
//
// Writes happen in goroutines of their own, so a slow or read-only API never delays a route.
package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/ingress/certs"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// settle is the least time between two translations, so that a burst of events costs few. The first event waits for nothing.
const settle = 25 * time.Millisecond

// Proxy is the node's data plane.
type Proxy interface {
	Apply(route.Table)   // does not block
	Stored() route.Table // the last table, also from before a restart
	Serving() []uint16
	Problems() []route.Problem
	Changed() <-chan struct{} // Serving or Problems changed
}

// Config is what a Controller needs.
type Config struct {
	NodeName      string
	ClusterDomain string
	Sources       []source.Source
	Proxy         Proxy

	// Reader has the identity that every node has. Writer has that of the servers' controllers, and is nil on an agent.
	Reader, Writer kubernetes.Interface
	// Leads reports whether this node writes status and certificates. It is nil on an agent.
	Leads func() bool
	// VIPs returns the site's virtual IPs, which the leader holds, the primary one first. It is nil on an agent.
	VIPs func() []netip.Addr
	// UsesHubCA is that field of certs.Config. Call Reissue when its result may have changed.
	UsesHubCA func() bool

	// Factory supplies Services, namespaces, nodes and pods. The caller starts it, and EndpointSlices too.
	Factory        informers.SharedInformerFactory
	EndpointSlices cache.SharedIndexInformer

	// Reserved names what uses a TCP port on every node, for example "SSH".
	Reserved map[uint16]string
	// HoldsPorts reports whether the site's load balancer has given a Service its ports on the nodes.
	HoldsPorts func(*corev1.Service) bool
	// AwaitsPorts reports whether the load balancer would do so if the proxy gave up the ports. It may be nil.
	AwaitsPorts func(*corev1.Service) bool
	// LookupHost resolves the target of an ExternalName Service. If it is nil, the host's resolver does.
	LookupHost func(ctx context.Context, host string) ([]netip.Addr, error)
	// CipherSuites returns that field of the table, and may be nil. Call Wake after a change.
	CipherSuites func() []uint16
	// TrustedProxies returns that field of the table, and may be nil. Call Wake after a change.
	TrustedProxies func() []netip.Prefix
}

// Controller is a run.Component that may run again after a failure.
type Controller struct {
	cfg                   Config
	log                   *slog.Logger
	services, nodes, pods cache.SharedIndexInformer
	namespaces            cache.SharedIndexInformer
	teams                 owner.Teams
	certs                 *certs.Store
	names                 *externalNames

	translate, announce, lead signal
	latest                    atomic.Pointer[plan]

	mu             sync.Mutex
	leaderProblems []error
}

// plan is the outcome of one translation.
type plan struct {
	cluster      *cluster
	certs        *certs.View
	translations []source.Translation
	placements   []placement
	table        route.Table
	hostPorts    []error // pods that keep a frontend off this node
}

// signal wakes a loop. Several wakes before the loop's next turn count as one.
type signal chan struct{}

func (s signal) wake() {
	loop.Wake(s)
}

// New makes a Controller. It starts nothing.
func New(cfg Config, log *slog.Logger) *Controller {
	core := cfg.Factory.Core().V1()
	c := &Controller{
		cfg: cfg, log: log.With("component", "ingress"),
		services: core.Services().Informer(), nodes: core.Nodes().Informer(), pods: core.Pods().Informer(),
		namespaces: core.Namespaces().Informer(), teams: owner.TeamsIn(core.Namespaces().Lister()),
		translate: make(signal, 1), announce: make(signal, 1), lead: make(signal, 1),
	}
	c.certs = certs.New(certs.Config{Reader: cfg.Reader, Writer: cfg.Writer, Changed: c.translate.wake, UsesHubCA: cfg.UsesHubCA})
	c.names = newExternalNames(cfg.LookupHost, c.translate.wake, c.log)
	return c
}

// Reissue makes the leader check the hosts' certificates now.
func (c *Controller) Reissue() { c.lead.wake() }

// Wake causes another translation.
func (c *Controller) Wake() { c.translate.wake() }

// Name implements run.Component.
func (c *Controller) Name() string { return "ingress" }

// Run implements run.Component. It is ready at once: the proxy serves its stored table until the caches are filled.
func (c *Controller) Run(ctx context.Context, ready func()) error {
	synced, unwatch, err := c.watch()
	if err != nil {
		return err
	}
	defer unwatch()
	c.latest.Store(nil)
	g, ctx := errgroup.WithContext(ctx)
	start := func(run func(synced func()) error) {
		var done atomic.Bool
		synced = append(synced, done.Load)
		g.Go(func() error { return run(func() { done.Store(true) }) })
	}
	start(func(synced func()) error { return c.certs.Run(ctx, synced) })
	for _, s := range c.cfg.Sources {
		start(func(synced func()) error { return s.Run(ctx, synced, c.translate.wake) })
	}
	ready()
	if cache.WaitForCacheSync(ctx.Done(), synced...) {
		// Cluster DNS may still be starting, or the uplink be down, so external names begin with their stored addresses.
		c.plan(c.cfg.Proxy.Stored())
		g.Go(func() error { c.names.run(ctx); return nil })
		g.Go(func() error { c.translateLoop(ctx); return nil })
		g.Go(func() error { c.announceLoop(ctx); return nil })
		if c.cfg.Leads != nil {
			g.Go(func() error { c.leadLoop(ctx); return nil })
		}
	}
	return g.Wait()
}

func (c *Controller) translateLoop(ctx context.Context) {
	for {
		p := c.plan(route.Table{})
		c.cfg.Proxy.Apply(p.table)
		c.latest.Store(p)
		c.announce.wake()
		c.lead.wake()
		if !retry.Sleep(ctx, settle) {
			return
		}
		if !loop.Wait(ctx, c.translate) {
			return
		}
	}
}

// plan translates the cached objects. stored supplies the first addresses of external names.
func (c *Controller) plan(stored route.Table) *plan {
	state := newCluster(c.cfg, c.teams, source.List[*corev1.Service](c.services.GetStore()), source.List[*corev1.Node](c.nodes.GetStore()),
		source.List[*corev1.Pod](c.pods.GetStore()), source.List[*discoveryv1.EndpointSlice](c.cfg.EndpointSlices.GetStore()))
	p := &plan{cluster: state, certs: c.certs.View()}
	r := &resolver{cluster: state, View: p.certs, domain: c.cfg.ClusterDomain, external: c.names.addresses(), wanted: map[string]string{}}
	var frontends []source.Frontend
	for _, s := range c.cfg.Sources {
		t := s.Translate(r)
		p.translations, frontends = append(p.translations, t), append(frontends, t.Frontends...)
	}
	c.names.want(r.wanted, stored)
	p.placements = place(frontends, state)
	p.table, p.hostPorts = tableFor(c.cfg.NodeName, p.placements, state)
	if c.cfg.CipherSuites != nil {
		p.table.CipherSuites = c.cfg.CipherSuites()
	}
	if c.cfg.TrustedProxies != nil {
		p.table.TrustedProxies = c.cfg.TrustedProxies()
	}
	return p
}

// Problems returns what keeps this node from serving, and on the leader what is wrong with certificates.
func (c *Controller) Problems() []error {
	c.mu.Lock()
	problems := slices.Clone(c.leaderProblems)
	c.mu.Unlock()
	if p := c.latest.Load(); p != nil {
		problems = append(problems, p.hostPorts...)
	}
	for _, problem := range c.cfg.Proxy.Problems() {
		err := errors.New(problem.Message)
		if problem.Remedy != "" {
			err = remedy.Wrap(err, "%s", problem.Remedy)
		}
		problems = append(problems, err)
	}
	return problems
}

// Notes returns the Ingresses that are served but cannot overflow.
func (c *Controller) Notes() (notes []error) {
	p := c.latest.Load()
	if p == nil {
		return nil
	}
	noted := map[string]bool{}
	for rule := range p.table.Rules() {
		if o := rule.Overflow; o != nil && o.Missing != "" && !noted[o.Ingress] {
			noted[o.Ingress] = true
			notes = append(notes, remedy.Wrap(fmt.Errorf("the Ingress %s cannot overflow: %s", o.Ingress, o.Missing),
				"correct the ServiceImport or %s", annotation.OverflowService))
		}
	}
	return notes
}

// watch subscribes to the shared informers until stop is called.
func (c *Controller) watch() (synced []cache.InformerSynced, stop func(), err error) {
	var undo []func()
	stop = func() {
		for _, f := range undo {
			f()
		}
	}
	always := source.OnChange(c.translate.wake)
	for informer, handler := range map[cache.SharedIndexInformer]cache.ResourceEventHandler{
		c.services: always, c.namespaces: always, c.cfg.EndpointSlices: always,
		c.pods: cache.FilteringResourceEventHandler{Handler: always, FilterFunc: func(object any) bool {
			pod, ok := object.(*corev1.Pod)
			return !ok || len(hostPorts(pod)) > 0
		}},
		c.nodes: cache.ResourceEventHandlerFuncs{AddFunc: func(any) { c.translate.wake() }, DeleteFunc: func(any) { c.translate.wake() },
			UpdateFunc: func(before, after any) {
				if nodeChanged(before, after) {
					c.translate.wake()
				}
			}},
	} {
		registration, err := informer.AddEventHandler(handler)
		if err != nil {
			stop()
			return nil, nil, fmt.Errorf("watch the cluster: %w", err)
		}
		undo = append(undo, func() { _ = informer.RemoveEventHandler(registration) }) // fails only for a foreign registration
		synced = append(synced, registration.HasSynced)
	}
	return synced, stop, nil
}

// nodeChanged ignores heartbeats and lists of images.
func nodeChanged(before, after any) bool {
	a, okA := before.(*corev1.Node)
	b, okB := after.(*corev1.Node)
	return !okA || !okB || peers.Ready(a) != peers.Ready(b) || excluded(a) != excluded(b) || !slices.Equal(a.Status.Addresses, b.Status.Addresses) ||
		a.Annotations[annotation.NodePorts] != b.Annotations[annotation.NodePorts]
}
