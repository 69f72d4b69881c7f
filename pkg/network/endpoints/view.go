// Package endpoints gives kube-proxy, CoreDNS and the ingress controller a node's view of Services and EndpointSlices.
//
// While the datastore accepts writes, the view is the stored state. Otherwise nobody can update that state, so the node
// probes the other nodes, asks each kubelet which pods are ready, and corrects its copy. Nothing is written to the API
// or to disk. DESIGN.md has the rules and the timing.
package endpoints

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	corelisters "k8s.io/client-go/listers/core/v1"
	discoverylisters "k8s.io/client-go/listers/discovery/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/network/endpoints/feed"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// firstObservationWait bounds how long a node that starts without quorum withholds its first view.
const firstObservationWait = 5 * time.Second

// maxCatchUp bounds how long a node that can write waits for the site to mark an unreachable node, which takes up to
// three minutes. After that the probes are at fault, for example because of a firewall.
const maxCatchUp = 5 * time.Minute

// Config is what a View needs from the node.
type Config struct {
	NodeName string
	Address  netip.Addr                      // on the LAN; the Node may still have a former one
	ProbeIP  netip.Addr                      // the cluster IP of the pod network probe; zero: none
	Factory  informers.SharedInformerFactory // for Services, EndpointSlices, pods and nodes; the caller starts it

	Lease     func(context.Context) (*coordinationv1.Lease, error) // reads this node's Lease
	Gateway   func(context.Context) (netip.Addr, error)            // waits for this node's address in the pod network
	LocalPods func(context.Context) ([]*corev1.Pod, error)         // with the status in the kubelet's memory
	Sandboxes func() (map[netip.Addr]bool, error)                  // the addresses that local sandboxes hold
	Paused    func() []types.UID                                   // local pods that are frozen, whatever their probes say
	// BalancerAddress returns the address at which this node serves a LoadBalancer Service, or "" if it does not.
	BalancerAddress func(*corev1.Service, *corev1.Node) string
	// Withhold returns a Service without what kube-proxy must not publish. It may be nil.
	Withhold func(*corev1.Service) *corev1.Service
}

// View is the component that maintains the node's view.
type View struct {
	cfg  Config
	log  *slog.Logger
	port uint16

	services corelisters.ServiceLister
	slices   discoverylisters.EndpointSliceLister
	pods     corelisters.PodLister
	nodes    corelisters.NodeLister

	serviceFeed, sliceFeed *feed.Feed
	nodeFeed               *feed.Feed
	informer               cache.SharedIndexInformer // of sliceFeed
	local                  localReports
	own                    ownNode

	mu          sync.Mutex
	heartbeat   heartbeat
	observed    observation
	since       time.Time // when observed last ceased to be nil
	unserved    []string
	addresses   map[types.UID]netip.Addr
	onAddresses func()
	kubeletErr  error
	listenErr   error
}

// New returns the component. It runs once; its readers wait until it has a first view.
func New(cfg Config, log *slog.Logger) *View {
	core := cfg.Factory.Core().V1()
	v := &View{
		cfg: cfg, log: log.With("component", "endpoints"), port: Port,
		services: core.Services().Lister(), pods: core.Pods().Lister(), nodes: core.Nodes().Lister(),
		slices:    cfg.Factory.Discovery().V1().EndpointSlices().Lister(),
		nodeFeed:  newNodeFeed(),
		sliceFeed: feed.New(discoveryv1.SchemeGroupVersion.WithKind("EndpointSlice"), nil),
		serviceFeed: feed.New(corev1.SchemeGroupVersion.WithKind("Service"), func(o feed.Object) fields.Set {
			return fields.Set{"spec.clusterIP": o.(*corev1.Service).Spec.ClusterIP}
		}),
	}
	v.informer = cache.NewSharedIndexInformer(
		&cache.ListWatch{ListWithContextFunc: v.sliceFeed.List, WatchFuncWithContext: v.sliceFeed.Watch},
		&discoveryv1.EndpointSlice{}, 0, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})
	return v
}

// EndpointSlices returns an informer of the view, which Run runs. Its resource versions are not the API's.
func (v *View) EndpointSlices() cache.SharedIndexInformer { return v.informer }

// Addresses returns the pods that do not have their stored address. The zero address means that the pod has none.
func (v *View) Addresses() map[types.UID]netip.Addr {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.addresses
}

// OnAddresses sets the function that is called after the result of Addresses has changed.
func (v *View) OnAddresses(changed func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.onAddresses = changed
}

// Name implements run.Component.
func (*View) Name() string { return "endpoints" }

// Run implements run.Component. The component is ready at once, because an agent must come up without a server.
func (v *View) Run(ctx context.Context, ready func()) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	core := v.cfg.Factory.Core().V1()
	synced := []cache.InformerSynced{core.Pods().Informer().HasSynced}
	changed := make(chan struct{}, 1)
	for _, informer := range []cache.SharedIndexInformer{
		core.Services().Informer(), core.Nodes().Informer(), v.cfg.Factory.Discovery().V1().EndpointSlices().Informer(),
	} {
		_, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
			AddFunc:    func(any) { loop.Wake(changed) },
			UpdateFunc: func(any, any) { loop.Wake(changed) },
			DeleteFunc: func(any) { loop.Wake(changed) },
		})
		if err != nil {
			return fmt.Errorf("watch the stored state: %w", err)
		}
		synced = append(synced, informer.HasSynced)
	}
	if _, err := core.Nodes().Informer().AddEventHandler(v.ownNodeHandler()); err != nil {
		return fmt.Errorf("watch this node: %w", err)
	}
	wg.Go(func() { v.informer.RunWithContext(ctx) })
	wg.Go(func() { v.serveReports(ctx) })
	ready()
	if !cache.WaitForCacheSync(ctx.Done(), synced...) {
		return nil
	}
	leaseRead, observations := make(chan struct{}, 1), make(chan observation)
	wg.Go(func() { v.followLease(ctx, leaseRead) })
	wg.Go(func() { v.probeWhileNeeded(ctx, leaseRead, observations) })
	var current observation
	var stored <-chan struct{} // nil until the first observation
	for {
		select {
		case <-ctx.Done():
			return nil
		case current = <-observations:
			stored = changed
		case <-stored:
		}
		v.publish(current)
	}
}

// probeWhileNeeded sends an observation after every round of probes, and nil once the stored state can be trusted.
func (v *View) probeWhileNeeded(ctx context.Context, leaseRead <-chan struct{}, out chan<- observation) {
	var last observation
	var next <-chan time.Time
	var lastNeeded time.Time // by the heartbeat
	started, sent := time.Now(), false
	for {
		wake := leaseRead
		if last != nil {
			wake = nil
		}
		if !loop.WaitUntil(ctx, wake, next) {
			return
		}
		v.mu.Lock()
		correcting := v.heartbeat.correcting(time.Now())
		v.mu.Unlock()
		if correcting {
			lastNeeded = time.Now()
		} else if last != nil && time.Since(lastNeeded) < maxCatchUp {
			nodes, _ := v.nodes.List(labels.Everything()) // listers do not fail
			stored, _ := v.slices.List(labels.Everything())
			correcting = last.aheadOf(nodes, stored)
		}
		switch {
		case correcting:
			next = time.After(probeEvery)
			last = v.observe(ctx, last)
			// kube-proxy's rules from before a restart are better than a view that is only partly corrected.
			if !sent && !last.settled(v.cfg.NodeName) && time.Since(started) < firstObservationWait {
				continue
			}
		case last == nil && sent:
			continue
		default:
			last, next = nil, nil
		}
		select {
		case out <- last:
			sent = true
		case <-ctx.Done():
			return
		}
	}
}

// settled reports whether every node has answered or is down, and the local kubelet knows the pods that are running.
func (o observation) settled(self string) bool {
	for _, node := range o {
		if node.failures > 0 && !node.down() {
			return false
		}
	}
	own := o[self].report
	return own != nil && (len(own.Pods) > 0 || len(own.Sandboxes) == 0)
}

// aheadOf reports whether the stored state would still send traffic to a node that does not answer.
func (o observation) aheadOf(nodes []*corev1.Node, stored []*discoveryv1.EndpointSlice) bool {
	for _, slice := range stored {
		for _, e := range slice.Endpoints {
			if e.TargetRef != nil && endpointReady(e) && o[nodeOf(e, nil)].failures > 0 {
				return true
			}
		}
	}
	return slices.ContainsFunc(nodes, func(n *corev1.Node) bool { return o[n.Name].failures > 0 && peers.Ready(n) })
}

// publish replaces the content of the feeds. A nil observation means that the stored state can be trusted.
func (v *View) publish(o observation) {
	var s stored
	s.services, _ = v.services.List(labels.Everything()) // listers do not fail
	s.slices, _ = v.slices.List(labels.Everything())
	s.nodes, _ = v.nodes.List(labels.Everything())
	var missing []string
	var addresses map[types.UID]netip.Addr
	if o == nil {
		s.slices = withoutDeadNodes(s.slices, s.nodes, v.cfg.NodeName)
	} else {
		s.pods, _ = v.pods.List(labels.Everything())
		slices.SortFunc(s.nodes, func(a, b *corev1.Node) int { return cmp.Compare(a.Name, b.Name) })
		s.slices = correctSlices(s, o)
		missing, addresses = unserved(s.slices), o.addresses(s.pods)
		if self, err := v.nodes.Get(v.cfg.NodeName); err == nil {
			for i, svc := range s.services {
				if address := v.cfg.BalancerAddress(svc, self); address != "" {
					s.services[i] = withAddress(svc, address)
				}
			}
		}
	}
	for i, svc := range s.services {
		if v.cfg.Withhold != nil {
			svc = v.cfg.Withhold(svc)
		}
		s.services[i] = offMainLAN(svc)
	}
	s.avoidFailingNodes(v.cfg.NodeName)
	s = s.withProbeService(v.cfg.NodeName, v.cfg.ProbeIP)
	feed.Replace(v.sliceFeed, s.slices)
	feed.Replace(v.serviceFeed, s.services)

	v.mu.Lock()
	before, moved, notify := v.observed, !maps.Equal(addresses, v.addresses), v.onAddresses
	if before == nil {
		v.since = time.Now()
	}
	v.observed, v.unserved, v.addresses = o, missing, addresses
	v.mu.Unlock()
	if moved && notify != nil {
		notify()
	}
	switch {
	case o == nil && before != nil:
		v.log.Info("routing by the stored endpoints")
	case o != nil && (before == nil || !slices.Equal(o.unreachable(), before.unreachable())):
		v.log.Info("routing by observed endpoints while the stored ones may be stale", "unreachable", o.unreachable())
	}
}
