// Package wireguard encrypts pod traffic between nodes with the kernel's WireGuard.
//
// Each node keeps a private key in a file and publishes the public key on its Node, which no other agent may change.
// The peers are reconciled with the Nodes every second. That needs only reads, so peers return without quorum.
//
// The whole pod range is routed into the interface before any Node is known, and the interface outlives the process.
// Traffic for a node that is no peer is therefore dropped, never sent in clear text.
//
// Interface, port and annotations are those of flannel's WireGuard backend, but the backend itself is not used. In
// v0.28.4 it deletes the interface when it stops, so each restart of atoll would cut pods off and send their packets to
// the default gateway. It also keeps a peer whose key was replaced.
package wireguard

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// Backend is the value of --flannel-backend that selects this package.
	Backend = "wireguard-native"
	// Overhead is the number of bytes reserved in each packet, as in K3s.
	Overhead = 80

	linkName = "flannel-wg"
	port     = 51820

	reconcileEvery = time.Second
	// publishEvery limits the writes while two machines claim one Node, and the waiting while there is no quorum.
	publishEvery = 5 * time.Second
)

// Config is what the mesh needs from the node.
type Config struct {
	NodeName    string
	NodeIP      netip.Addr
	ClusterCIDR netip.Prefix
	MTU         int // 0 leaves the kernel's
	KeyFile     string
	// Nodes returns all Nodes from a cache, and none until the cache is complete.
	Nodes func() []*corev1.Node
	// Patch applies a merge patch to this node's Node.
	Patch func(ctx context.Context, patch []byte) error
	// Report learns what was set again after the interface had been complete. It may be nil.
	Report func(repaired []string, fault error)
}

// Mesh is the component that connects this node to all others.
type Mesh struct {
	cfg Config
	log *slog.Logger

	sessions   sessions
	complete   bool // the interface has been set up
	peers      int  // as last configured
	published  time.Time
	publishErr error

	mu       sync.Mutex
	problems []error
}

// New returns the component, which is ready when the peers are configured.
func New(cfg Config, log *slog.Logger) *Mesh { return &Mesh{cfg: cfg, log: log} }

// Name implements run.Component. The mesh takes the place of package overlay, for which the virtual IP waits by name.
func (*Mesh) Name() string { return "overlay" }

// Problems reports the nodes whose pods this node cannot reach.
func (m *Mesh) Problems() []error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.problems)
}

// Run implements run.Component. It returns ErrUnsupported on a kernel without WireGuard.
func (m *Mesh) Run(ctx context.Context, ready func()) error {
	// The first interface loads the kernel module, which wgctrl looks for only once.
	if _, err := new(changed).ensureLink(m.cfg.ClusterCIDR, m.cfg.MTU); err != nil {
		return err
	}
	key, err := loadKey(m.cfg.KeyFile, m.log)
	if err != nil {
		return err
	}
	kernel, err := wgctrl.New()
	if err != nil {
		return fmt.Errorf("open WireGuard's control socket: %w", err)
	}
	defer func() { _ = kernel.Close() }()
	m.sessions, ready = sessions{}, sync.OnceFunc(ready)
	for {
		if err := m.reconcile(ctx, kernel, key, ready); err != nil {
			return err
		}
		if !retry.Sleep(ctx, reconcileEvery) {
			return nil
		}
	}
}

func (m *Mesh) reconcile(ctx context.Context, kernel *wgctrl.Client, key wgtypes.Key, ready func()) error {
	var set changed
	link, err := set.ensureLink(m.cfg.ClusterCIDR, m.cfg.MTU)
	if err != nil {
		return err
	}
	nodes := m.cfg.Nodes()
	if len(nodes) == 0 { // the peers of the previous process stay
		return nil
	}
	device, err := kernel.Device(linkName)
	if err != nil {
		return fmt.Errorf("read %s: %w", linkName, err)
	}
	if device.PublicKey != key.PublicKey() || device.ListenPort != port {
		set.add("the key and port")
		if err := kernel.ConfigureDevice(linkName, wgtypes.Config{PrivateKey: &key, ListenPort: new(port)}); err != nil {
			return remedy.Wrap(fmt.Errorf("listen for WireGuard on UDP port %d: %w", port, err),
				"move the VPN or program that holds the port (`wg show`, `ss -lunp`) to another one")
		}
	}
	peers, problems := peersOf(nodes, m.cfg.NodeName, key.PublicKey())
	changes, silent := m.sessions.plan(peers, device.Peers, time.Now())
	if len(changes) > 0 {
		if err := kernel.ConfigureDevice(linkName, wgtypes.Config{Peers: changes}); err != nil {
			return fmt.Errorf("configure WireGuard peers: %w", err)
		}
		m.log.Info("wireguard peers changed", "peers", len(peers))
	}
	if len(device.Peers) != m.peers {
		set.add("the peers")
	}
	m.peers = len(peers)
	if i := slices.IndexFunc(nodes, func(n *corev1.Node) bool { return n.Name == m.cfg.NodeName }); i >= 0 {
		if pods, err := netip.ParsePrefix(nodes[i].Spec.PodCIDR); err == nil {
			if err := set.ensureAddress(link, pods.Masked().Addr()); err != nil {
				return err
			}
			if m.complete && m.cfg.Report != nil {
				m.cfg.Report(set, nil) // a fault ends Run, which the status shows
			}
			m.complete = true
			ready()
		}
		if err := m.publish(ctx, nodes[i], key.PublicKey()); err != nil {
			problems = append(problems, remedy.Wrap(fmt.Errorf("publish this node's WireGuard key and address: %w", err),
				"restore quorum; until then other nodes may not reach the pods here"))
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.problems = append(problems, silent...)
	return nil
}

func (m *Mesh) publish(ctx context.Context, self *corev1.Node, key wgtypes.Key) error {
	patch, err := announcement(self, key, m.cfg.NodeIP)
	if patch == nil {
		return err
	}
	if time.Since(m.published) >= publishEvery {
		ctx, cancel := context.WithTimeout(ctx, publishEvery)
		defer cancel()
		m.publishErr = m.cfg.Patch(ctx, patch)
		m.published = time.Now()
	}
	return m.publishErr
}
