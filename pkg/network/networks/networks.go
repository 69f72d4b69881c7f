// Package networks keeps a node's LANs from whatever is not published on them, and from each other. DESIGN.md has the
// reasons.
//
// The package owns the nftables table inet atoll-networks, which exists only while there is something to enforce. The
// rules outlive the process, and package hostnet has them rewritten after any damage. Each node labels itself with
// the networks in which it has a working interface. Package servicelb gives Services their addresses by those labels,
// and package virtualip holds the addresses.
package networks

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/network/drops"
	"github.com/atollhq/atoll/pkg/network/servicelb"
)

const (
	// reconcileEvery paces a check that reads only memory at a site without further networks.
	reconcileEvery = time.Second
	verifyEvery    = 30 * time.Second
	callTimeout    = 10 * time.Second
	// After dropsBurst changes, a node tells the hub of its drops once in dropsEvery. A scan must not fill a metered link.
	dropsBurst = 6
	dropsEvery = 10 * time.Minute
)

// Config is what a Filter needs from the node.
type Config struct {
	NodeName        string
	NodeIP          netip.Addr
	Server          bool
	PodRange        netip.Prefix // of the cluster
	ServiceRange    netip.Prefix
	RoutesByDefault bool
	Settings        func() settings.Document
	Core            coreinformers.Interface // the caller starts the informers
	Client          kubernetes.Interface    // may label the Node
	// MovedPods returns the pods that do not have their stored address, as after a reboot without quorum.
	MovedPods  func() map[types.UID]netip.Addr
	VirtualIPs func() []netip.Addr
	// TeamDrops are published with the Filter's own.
	TeamDrops func() []error
	Log       *slog.Logger
}

// Filter is the component that maintains the table and the node's labels.
type Filter struct {
	cfg       Config
	informers []cache.SharedIndexInformer
	table     table
	changed   chan struct{}
	drops     drops.Log
	dropsPace *rate.Limiter

	rewrite, enforces, stale atomic.Bool
	changes                  loop.Gate

	mu        sync.Mutex
	attached  []attachment
	problems  []error
	notes     []error
	dropped   []error
	addresses string
}

// New returns the component. It runs nothing.
func New(cfg Config) *Filter {
	cfg.Log = cfg.Log.With("component", "networks")
	return &Filter{
		cfg: cfg, changed: make(chan struct{}, 1), drops: drops.Log{}, dropsPace: rate.NewLimiter(rate.Every(dropsEvery), dropsBurst),
		informers: []cache.SharedIndexInformer{cfg.Core.Services().Informer(), cfg.Core.Pods().Informer(), cfg.Core.Nodes().Informer()},
	}
}

// Close shuts the further networks after a boot, before a server opens its ports. It leaves existing rules alone.
func Close(ctx context.Context, networks settings.Networks, nodeIP netip.Addr) error {
	if len(networks) == 0 {
		return nil
	}
	links, err := listLinks()
	if err != nil {
		return err
	}
	var p policy
	for _, n := range networks {
		if a := attach(n, links, nodeIP); !n.Prefix().Contains(nodeIP) {
			p.networks = append(p.networks, network{subnet: n.Prefix(), links: a.links})
		}
	}
	return new(table).writeIfMissing(ctx, p.chains())
}

// Name implements run.Component.
func (*Filter) Name() string { return "networks" }

// Run implements run.Component. It reports a failure through Problems and tries again.
func (f *Filter) Run(ctx context.Context, ready func()) error {
	var labelling sync.WaitGroup
	defer labelling.Wait()
	changed, relabel := f.changed, make(chan struct{}, 1)
	labelling.Go(func() { // apart from the rules, which must not wait for a write without quorum
		for loop.Wait(ctx, relabel) {
			if err := f.publish(ctx); err != nil {
				f.cfg.Log.Debug("the node's networks are not published yet", "err", err)
				retry.Sleep(ctx, reconcileEvery)
				loop.Wake(relabel)
			}
		}
	})
	// A node is admitted by the event that also makes the route to its pods.
	onEvents(f.cfg.Core.Nodes().Informer(), f.Look)
	// A pod's first connection should not wait for the next tick. Other sites do not pay for the handlers.
	watch := sync.OnceFunc(func() {
		for _, informer := range f.informers {
			onEvents(informer, func() { loop.Wake(changed) })
		}
	})
	tick := time.NewTicker(reconcileEvery)
	defer tick.Stop()
	verified := time.Now()
	var last mode
	verify := true
	for {
		if f.rewrite.Swap(false) {
			f.table.written, verify = "damaged", true
		}
		spec := f.cfg.Settings().Accepted.Spec
		now := f.modeOf(spec)
		// Without further networks nothing else notices a new LAN interface, so the reconcile runs in any case.
		periodic := time.Since(verified) >= verifyEvery
		verify = verify || (periodic && f.changes.Due())
		if now.networks {
			watch()
		}
		if f.stale.Swap(false) || now.networks || now != last || verify || periodic || len(f.Problems()) > 0 {
			if err := f.reconcile(ctx, spec, verify, periodic); err != nil { // as when a pod's link appears meanwhile
				f.stale.Store(true)
				f.cfg.Log.Debug("networks not reconciled", "err", err)
			} else {
				loop.Wake(relabel)
				last, verify = now, false
				if periodic {
					verified = time.Now()
				}
			}
		}
		ready()
		if !loop.WaitUntil(ctx, changed, tick.C) {
			return nil
		}
	}
}

func onEvents(informer cache.SharedIndexInformer, do func()) {
	call := func(any) { do() }
	// The call fails only for an informer that has stopped.
	_, _ = informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: call, DeleteFunc: call, UpdateFunc: func(_, o any) { call(o) }})
}

// Look makes Run read the nodes, the interfaces and the virtual IPs again. It does not wait.
func (f *Filter) Look() {
	f.stale.Store(true)
	loop.Wake(f.changed)
}

// Rewrite makes Run write the whole table again. It does not wait.
func (f *Filter) Rewrite() {
	f.rewrite.Store(true)
	loop.Wake(f.changed)
}

// TableChanged reports a commit to the table. After the first call, Run verifies the rules only after such a report.
func (f *Filter) TableChanged() { f.changes.Signal() }

// Enforces reports whether the table should exist.
func (f *Filter) Enforces() bool { return f.enforces.Load() }

// mode is what the settings ask of this node, without the details of the networks.
type mode struct {
	networks, routes, chosen, synced bool
	admitted                         string
}

func (f *Filter) modeOf(spec settings.Spec) mode {
	routes := cmp.Or(spec.RouteBetweenNetworks, &f.cfg.RoutesByDefault)
	return mode{
		networks: len(spec.Networks) > 0, routes: *routes, chosen: spec.RouteBetweenNetworks != nil,
		synced: f.synced(), admitted: strings.Join(spec.RouteToPodsFrom, " "),
	}
}

// reconcile returns an error only if it could not look at the interfaces.
func (f *Filter) reconcile(ctx context.Context, spec settings.Spec, verify, readDrops bool) error {
	networks, m := spec.Networks, f.modeOf(spec)
	links, err := listLinks()
	if err != nil {
		return err
	}
	p := policy{noTransit: !m.routes, podRange: f.cfg.PodRange}
	for _, l := range links {
		if l.bridge && (!l.isGuest() || l.has(f.cfg.NodeIP)) {
			p.bridges = append(p.bridges, l.name)
		}
	}
	var attached []attachment
	var problems, notes []error
	for _, n := range networks {
		a := attach(n, links, f.cfg.NodeIP)
		here := network{subnet: n.Prefix(), links: a.links, services: f.services(networks, n), pods: f.pods(n)}
		unfiltered := here.subnet.Contains(f.cfg.NodeIP)
		if attached = append(attached, a); !unfiltered {
			p.networks = append(p.networks, here)
		}
		// An agent may be left out of a network on purpose.
		if a.fault != nil && (f.cfg.Server || unfiltered || len(here.pods) > 0) {
			problems = append(problems, a.fault)
		}
	}
	if m.routes && !m.chosen {
		if warning := transitWarning(links, attached); warning != nil {
			notes = append(notes, warning)
		}
	}
	if !m.synced { // the rules of the last process know the nodes, Services and pods, and this one does not yet
		err = f.table.writeIfMissing(ctx, p.chains())
	} else {
		nodes, _ := f.cfg.Core.Nodes().Lister().List(labels.Everything()) // listers do not fail
		p.guard = f.guardOf(nodes, spec.PodClients(), links)
		err = f.table.write(ctx, p.chains(), verify)
	}
	f.enforces.Store(len(p.networks) > 0 || p.noTransit || p.guard != nil)
	if err != nil && ctx.Err() == nil {
		problems = append(problems, remedy.Wrap(fmt.Errorf("this node's networks may not be kept apart: %w", err),
			"run `atoll check-config`, which tests the kernel's nftables"))
	}
	dropped, addresses := f.updateDrops(p.guard, readDrops), f.ownAddresses(links)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dropped, f.addresses = dropped, addresses
	if before := fmt.Sprint(f.problems, f.notes); before != fmt.Sprint(problems, notes) {
		for _, err := range slices.Concat(problems, notes) {
			f.cfg.Log.Warn("the node's networks need attention", "err", err, "try", remedy.Of(err))
		}
	}
	f.attached, f.problems, f.notes = attached, problems, notes
	return nil
}

func (f *Filter) updateDrops(g *guard, read bool) (notes []error) {
	var flows []drops.Flow
	if read && g != nil {
		var err error
		if flows, err = drops.Read(TableName, droppedSet); err != nil {
			f.cfg.Log.Debug("dropped connections are not known", "err", err)
		}
	}
	f.drops.Update(flows, time.Now(), g.passes)
	if note := droppedNote(f.drops.Flows()); note != nil {
		notes = append(notes, note)
	}
	return notes
}

func (f *Filter) synced() bool {
	return !slices.ContainsFunc(f.informers, func(i cache.SharedIndexInformer) bool { return !i.HasSynced() })
}

// services checks the settings as well as servicelb's decision, which cannot change without quorum.
func (f *Filter) services(networks settings.Networks, n settings.Network) (all []string) {
	services, _ := f.cfg.Core.Services().Lister().List(labels.Everything()) // listers do not fail
	for _, svc := range services {
		if !servicelb.OwnsNetworkPorts(svc) {
			continue
		}
		if on, addr, err := networks.Place(svc); err == nil && on.Name == n.Name {
			for _, p := range svc.Spec.Ports {
				all = append(all, fmt.Sprintf("%s . %s . %d", addr, strings.ToLower(string(cmp.Or(p.Protocol, corev1.ProtocolTCP))), p.Port))
			}
		}
	}
	return all
}

// pods leaves out finished pods, whose addresses go to others.
func (f *Filter) pods(n settings.Network) (all []string) {
	moved := f.cfg.MovedPods()
	for _, namespace := range n.Namespaces {
		pods, _ := f.cfg.Core.Pods().Lister().Pods(namespace).List(labels.Everything())
		for _, pod := range pods {
			addr, isMoved := moved[pod.UID]
			if !isMoved {
				addr, _ = netip.ParseAddr(pod.Status.PodIP)
			}
			finished := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
			if pod.Spec.NodeName == f.cfg.NodeName && !pod.Spec.HostNetwork && !finished && addr.Is4() {
				all = append(all, addr.String())
			}
		}
	}
	return all
}

// Own returns this node's address in a network, or the zero address while the node has no working interface there.
func (f *Filter) Own(network string) netip.Addr {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, a := range f.attached {
		if a.Name == network {
			return a.own
		}
	}
	return netip.Addr{}
}

// Problems returns the networks that this node needs and lacks, and rules that could not be written.
func (f *Filter) Problems() []error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.problems
}

// Notes names the connections that were dropped lately, and warns of an older node that routes between its networks.
func (f *Filter) Notes() []error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Concat(f.dropped, f.notes)
}
