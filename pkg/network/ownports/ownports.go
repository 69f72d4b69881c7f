// Package ownports keeps apps from the ports that a node itself needs.
//
//	An app that                                  is
//	asks for such a port of the node's address   refused by the API server (claims.go)
//	gets one by NAT all the same                 passed over by the kernel (shield.go), and by kube-proxy (Withhold)
//	has bound one from the host's network        stopped, so that the node can bind it (reclaim.go)
//
// So a hostPort 53 serves the LAN, while the same port of the pod network and of the host's stub resolver stays the
// node's. The nftables table outlives the process, as the pods and their hostPorts do.
package ownports

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/google/nftables"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	coreinformers "k8s.io/client-go/informers/core/v1"
	corelisters "k8s.io/client-go/listers/core/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/ports"
)

const (
	checkEvery = 2 * time.Second
	// scanEvery is longer, because listing sockets walks the kernel's whole table of connections.
	scanEvery = 10 * time.Second
	noteFor   = time.Hour
)

// Config is what a Guard needs from the node.
type Config struct {
	Node       config.Config
	Address    netip.Addr
	Gateway    func() netip.Addr // the node's address in its pod range; zero until it has one
	VirtualIPs func() []netip.Addr
	Core       coreinformers.Interface // the caller starts the informers
	Tasks      string                  // containerd's directory of running containers
	Log        *slog.Logger
}

// Guard is the component.
type Guard struct {
	cfg      Config
	nodes    corelisters.NodeLister
	pods     corelisters.PodLister
	services corelisters.ServiceLister

	scanning sync.Mutex
	scanner  scanner

	mu      sync.Mutex
	sockets []socket
	stopped map[string]time.Time // by the text of the note
}

// New returns the component. It runs nothing.
func New(cfg Config) *Guard {
	return &Guard{
		cfg: cfg, nodes: cfg.Core.Nodes().Lister(), pods: cfg.Core.Pods().Lister(), services: cfg.Core.Services().Lister(),
		scanner: scanner{tasks: cfg.Tasks}, stopped: map[string]time.Time{},
	}
}

// Name implements run.Component.
func (*Guard) Name() string { return "own-ports" }

// Run implements run.Component.
func (g *Guard) Run(ctx context.Context, ready func()) error {
	conn, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	defer func() { _ = conn.CloseLasting() }() // the descriptor is released in any case
	table := shield{conn: conn}
	ready = sync.OnceFunc(ready)
	var scanned time.Time
	for range loop.NowAndEvery(ctx, checkEvery) {
		if time.Since(scanned) >= scanEvery {
			g.Reclaim(ctx)
			scanned = time.Now()
		}
		if err := table.keep(g.shielded()); err != nil {
			return err
		}
		ready()
	}
	return nil
}

// Reclaim stops the containers that keep the node from binding one of its ports, and returns when those are free.
func (g *Guard) Reclaim(ctx context.Context) {
	g.scanning.Lock()
	defer g.scanning.Unlock()
	at := map[ports.Address]netip.Addr{ports.NodeIP: g.cfg.Address, ports.PodNetwork: g.cfg.Gateway()}
	sockets, stopped := g.scanner.reclaim(ctx, ownOf(g.cfg.Node), at, g.cfg.Log)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.sockets = sockets
	for _, text := range stopped {
		g.stopped[text] = time.Now()
	}
}

// ownOf returns the reservations of one node.
func ownOf(cfg config.Config) []ports.Reservation {
	return slices.DeleteFunc(ports.Reserved(cfg), func(r ports.Reservation) bool { return r.ServersOnly && cfg.Role != config.Server })
}

func (g *Guard) shielded() []target {
	g.mu.Lock()
	defer g.mu.Unlock()
	return targets(g.cfg.Node, g.cfg.Address, g.cfg.VirtualIPs(), g.sockets)
}

// site assumes that the other hosts run SSH where this one does.
func (g *Guard) site() site {
	g.mu.Lock()
	defer g.mu.Unlock()
	nodes, _ := g.nodes.List(labels.Everything()) // listers do not fail
	return site{
		cfg: g.cfg.Node, nodes: nodes, virtualIPs: g.cfg.VirtualIPs(),
		reserved: append(ports.Reserved(g.cfg.Node), ssh(g.sockets, g.cfg.Address)...),
	}
}

// CheckPod returns an error that names the port if a pod asks for one of its node's.
func (g *Guard) CheckPod(spec *corev1.PodSpec) error { return g.site().checkPod(spec) }

// CheckService is CheckPod for a Service's node ports and external IPs.
func (g *Guard) CheckService(spec *corev1.ServiceSpec) error { return g.site().checkService(spec) }

// Withhold returns a Service without the addresses and node ports at which it would take a node's port. The shield is
// not enough, because kube-proxy also acts on the client's node, and rejects packets for a Service without endpoints.
func (g *Guard) Withhold(svc *corev1.Service) *corev1.Service {
	if svc.Spec.Type == corev1.ServiceTypeClusterIP && len(svc.Spec.ExternalIPs) == 0 {
		return svc
	}
	kept, _ := g.site().withhold(svc)
	return kept
}

// Problems names the apps that ask for a node's port and were not refused, because they are older than the rule, or
// because this host differs from the API server's.
func (g *Guard) Problems() (problems []error) {
	s := g.site()
	pods, _ := g.pods.List(labels.Everything()) // listers do not fail
	services, _ := g.services.List(labels.Everything())
	found := map[string]error{}
	for _, pod := range pods {
		if pod.Spec.NodeName == g.cfg.Node.NodeName && pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed {
			found["pod "+pod.Namespace+"/"+pod.Name] = s.checkPod(&pod.Spec)
		}
	}
	for _, svc := range services {
		_, found["Service "+svc.Namespace+"/"+svc.Name] = s.withhold(svc)
	}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if found[name] != nil {
			problems = append(problems, remedy.Wrap(fmt.Errorf("%s is not published as it asks: %w", name, found[name]), "give the app another port"))
		}
	}
	return problems
}

// Notes names the pods that were stopped lately.
func (g *Guard) Notes() (notes []error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.stopped, func(_ string, at time.Time) bool { return time.Since(at) > noteFor })
	for _, text := range slices.Sorted(maps.Keys(g.stopped)) {
		notes = append(notes, stopNote(text))
	}
	return notes
}
