// Package failover moves the work of a node that is dead, cut off or sick, and keeps a stateful pod from running twice.
//
// Kubernetes waits minutes for a silent node and never lets go of its StatefulSet pods, because it cannot know whether
// the node is dead. Here every server keeps a promise (Fence) to freeze such pods when it loses the others. A Controller
// gathers the evidence, and takes each server through one state machine (states.go). DESIGN.md has the reasons.
//
// A Controller observes on every server, so that a new leader need not start counting, and acts only while it leads.
// Two that act at once do no harm. Nothing is on disk; the state is in the Node object.
package failover

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	coordinationlisters "k8s.io/client-go/listers/coordination/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/failover/fitness"
)

const (
	roundEvery = 500 * time.Millisecond
	// watchfulEvery applies while a server does worse than its peers, which may last.
	watchfulEvery = 200 * time.Millisecond
	// hurriedEvery applies while a server is on its way out, since the shop may be closed meanwhile.
	hurriedEvery = 50 * time.Millisecond
)

type answerFunc = func(ctx context.Context, addr netip.Addr) bool

// Config is what a Controller needs.
type Config struct {
	Client  kubernetes.Interface
	Factory informers.SharedInformerFactory // for nodes and pods; the caller starts it

	Leading func() bool // this server decides for the site; two at once do no harm
	Quorum  func() bool // the datastore group has a majority
	// Heard returns how long ago the datastore group heard of the member on a node; known is false when there is none, or when
	// this server cannot tell. A member whose contact (FenceConfig.Contact) succeeded was heard after it asked.
	Heard func(node *corev1.Node) (ago time.Duration, known bool)
	// Silence is heartbeat.Heartbeat.Silence for the server on a node.
	Silence func(node *corev1.Node) (length time.Duration, known bool)
	// Removed reports whether the node is a server that is no longer a member of the group; false when that is not known.
	Removed func(node *corev1.Node) bool
	// Answers asks the machine with this address on the LAN, below IP (ARP, neighbour discovery), and reports whether it is there.
	Answers answerFunc
	// Movable is as in FenceConfig.
	Movable func(node string) ([]types.UID, error)
	// Steady is this server's Fence.Steady. While it is false, quick promises count as patient ones.
	Steady func() bool
	// Guarded allows the short margin; see the function of that name.
	Guarded func(node string) bool

	Standings func() map[string]fitness.Standing
	Claims    corelisters.PersistentVolumeClaimLister
	Volumes   corelisters.PersistentVolumeLister
	// Needed reports whether the shop needs a pod to trade.
	Needed func(*corev1.Pod) bool
	// SoleCopies returns the mounted volumes whose only current copy is on a server.
	SoleCopies func(server string) []string
}

// New makes a Controller. It starts nothing.
func New(cfg Config, log *slog.Logger) *Controller {
	core := cfg.Factory.Core().V1()
	return &Controller{
		cfg: cfg, log: log.With("component", "failover"), nodes: core.Nodes().Lister(), pods: core.Pods().Lister(),
		synced: []cache.InformerSynced{core.Nodes().Informer().HasSynced, core.Pods().Informer().HasSynced},
	}
}

// Controller observes all nodes of the site.
type Controller struct {
	cfg    Config
	log    *slog.Logger
	synced []cache.InformerSynced
	nodes  corelisters.NodeLister
	pods   corelisters.PodLister

	mu   sync.Mutex
	seen []node // in the last round
	held string
}

// Name implements run.Component.
func (*Controller) Name() string { return "failover" }

// Run implements run.Component.
func (c *Controller) Run(ctx context.Context, ready func()) error {
	// Leases of nodes are in a namespace of their own, and few; the shared factory watches other things.
	own := informers.NewSharedInformerFactoryWithOptions(c.cfg.Client, 0, informers.WithNamespace(corev1.NamespaceNodeLease))
	leases := own.Coordination().V1().Leases()
	synced := append([]cache.InformerSynced{leases.Informer().HasSynced}, c.synced...)
	own.Start(ctx.Done())
	defer own.Shutdown()
	if !cache.WaitForCacheSync(ctx.Done(), synced...) {
		return nil
	}
	ready()
	var o observer
	defer o.probes.Wait()
	for {
		next, err := c.round(ctx, &o, leases.Lister().Leases(corev1.NamespaceNodeLease))
		if err != nil && ctx.Err() == nil {
			c.log.Warn("fail-over is not complete, trying again", "err", err)
			next = roundEvery
		}
		if !retry.Sleep(ctx, next) {
			return nil
		}
	}
}

// round observes, decides and acts once. It returns the pause before the next.
func (c *Controller) round(ctx context.Context, o *observer, leases coordinationlisters.LeaseNamespaceLister) (time.Duration, error) {
	// The objects are read before the evidence, so that a takeover fails if the node has resumed its pods since.
	objects, _ := c.nodes.List(labels.Everything()) // listers do not fail
	s := site{leading: c.cfg.Leading(), quorum: c.cfg.Quorum(), orderID: rand.Text()}
	nodes := c.observe(ctx, o, objects, leases, s.leading)
	tasks, held := decide(s, nodes)
	c.mu.Lock()
	if held != "" && held != c.held {
		c.log.Warn("no fail-over", "why", held)
	}
	c.seen, c.held = nodes, held
	c.mu.Unlock()
	var errs []error
	for _, t := range tasks {
		i := slices.IndexFunc(objects, func(n *corev1.Node) bool { return n.Name == t.node })
		if err := c.do(ctx, t, objects[i]); err != nil {
			errs = append(errs, fmt.Errorf("node %s: %w", t.node, err))
		}
	}
	if slices.ContainsFunc(nodes, node.onItsWayOut) || slices.ContainsFunc(tasks, func(t task) bool { return t.step.action != "" }) {
		return hurriedEvery, errors.Join(errs...)
	}
	if s.leading && slices.ContainsFunc(nodes, func(n node) bool { return n.state() == serving && n.standing.Figures != "" }) {
		return watchfulEvery, errors.Join(errs...)
	}
	return roundEvery, errors.Join(errs...)
}

func (n node) onItsWayOut() bool {
	const soon = 20 * time.Second // covers the patient fence, and an order that is never confirmed
	silence := max(n.heartbeat, n.contact)
	fading := silence < soon && (n.lan > 0 || (n.suspect() && silence < suspectContact))
	return !n.out && (((n.heartbeat > 0 || n.contactKnown) && fading) || (n.state() == stopping && n.orderAge < soon))
}

func (c *Controller) observe(ctx context.Context, o *observer, objects []*corev1.Node, leases coordinationlisters.LeaseNamespaceLister, leading bool) []node {
	o.begin(time.Now(), objects)
	standings, steady := c.cfg.Standings(), c.cfg.Steady()
	nodes := make([]node, len(objects))
	for i, object := range objects {
		n := &nodes[i]
		*n = node{
			name: object.Name, marks: marksOf(object), ready: readiness(object), outByPerson: takenOutByPerson(object),
			promise: promiseOf(object), steady: steady,
		}
		version := ""
		if lease, err := leases.Get(n.name); err == nil {
			version = lease.ResourceVersion
		}
		n.lease = o.leaseAge(n.name, version)
		n.contact, n.contactKnown = c.cfg.Heard(object)
		n.heartbeat, _ = c.cfg.Silence(object)
		n.standing, n.compared = standings[n.name]
	}
	for i, object := range objects {
		n, addr := &nodes[i], internalAddress(object)
		n.lan = o.lanSilence(ctx, n.name, addr, n.suspect(), c.cfg.Answers)
		// After a power cut the router may give a dead machine's address to another of the site, which would answer for ever.
		if n.lease >= longSilence && slices.ContainsFunc(objects, func(other *corev1.Node) bool {
			return internalAddress(other) == addr && addr.IsValid() && o.now.Sub(o.nodes[other.Name].leaseAt) < freshLease
		}) {
			n.lan = max(n.lan, n.lease-longSilence)
		}
		if leading && (n.suspect() || n.aside) && !n.out {
			n.guarded = c.cfg.Guarded(n.name)
		}
		n.guarded = n.guarded || n.out // it has no pods left
		n.removed = n.suspect() && c.cfg.Removed(object)
		if leading && n.aside && !n.vacated && !n.out {
			n.plan = c.planFor(n.name, objects)
		}
		n.history = o.history(*n)
	}
	return nodes
}

func (n node) suspect() bool {
	return n.heartbeat >= suspectHeartbeat || (n.contactKnown && n.contact >= suspectContact) || n.lease > suspectLease
}

func (c *Controller) planFor(server string, nodes []*corev1.Node) plan {
	pods, _ := c.pods.List(labels.Everything()) // listers do not fail
	return placement{
		nodes: nodes, pods: pods, needed: c.cfg.Needed, storage: listers{c.pods, c.cfg.Claims, c.cfg.Volumes},
		soleCopies: c.cfg.SoleCopies(server),
	}.plan(server)
}

func internalAddress(n *corev1.Node) netip.Addr {
	for _, a := range n.Status.Addresses {
		if a.Type == corev1.NodeInternalIP {
			addr, _ := netip.ParseAddr(a.Address)
			return addr
		}
	}
	return netip.Addr{}
}
