// Package node puts the parts of a node together: which there are, what each needs, and in which order they start.
//
// Settings come from package config, and each component is a package of its own. The node's own logic is in the packages
// under internal. Each of those receives the values and functions that it uses, never the Node.
package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/lean"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/backup/sitebackup"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/config/settings/store"
	"github.com/atollhq/atoll/pkg/devices/twins"
	"github.com/atollhq/atoll/pkg/devices/ups"
	"github.com/atollhq/atoll/pkg/failover/liveness"
	"github.com/atollhq/atoll/pkg/host/machine"
	"github.com/atollhq/atoll/pkg/host/timesync"
	"github.com/atollhq/atoll/pkg/host/timesync/clocksync"
	"github.com/atollhq/atoll/pkg/images/imagepull"
	"github.com/atollhq/atoll/pkg/images/preload"
	"github.com/atollhq/atoll/pkg/images/stager"
	"github.com/atollhq/atoll/pkg/kube/deploy"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/network/endpoints"
	"github.com/atollhq/atoll/pkg/network/hostnet"
	"github.com/atollhq/atoll/pkg/network/netprobe"
	"github.com/atollhq/atoll/pkg/network/networks"
	"github.com/atollhq/atoll/pkg/network/nodeip"
	"github.com/atollhq/atoll/pkg/network/ownports"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/network/vip/virtualip"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/runtime/bundle"
	"github.com/atollhq/atoll/pkg/runtime/cgroup"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/security/profile"
	"github.com/atollhq/atoll/pkg/security/rekey/rekeying"
	"github.com/atollhq/atoll/pkg/security/unlock"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/status/support"
	"github.com/atollhq/atoll/pkg/telemetry/nodetelemetry"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
	"github.com/atollhq/atoll/pkg/trade/needed"
	"github.com/atollhq/atoll/pkg/trade/verdict"
	"github.com/atollhq/atoll/pkg/upgrade/kubeminor"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
	"github.com/atollhq/atoll/pkg/upgrade/upgrader"
	"github.com/atollhq/atoll/pkg/volume/controller"
)

// PauseImage is the sandbox image that is carried inside.
const PauseImage = "registry.k8s.io/pause:3.10.2"

// Node is one node before and while it runs.
type Node struct {
	cfg     config.Config
	log     *slog.Logger
	paths   layout.Paths
	addr    netip.Addr
	ip      *nodeip.Tracker
	environ []string // of the process as it was started
	group   run.Group
	clock   *pki.Clock
	blank   atomic.Bool // a server that belongs to no site yet, or has just joined it
	vip     *virtualip.Address

	upgrades *upgrader.Upgrader
	minor    atomic.Pointer[kubeminor.Server] // of a server, once it belongs to a site
	name     registration.Name
	trying   bool // the program is new, and has to show that it works

	settings *store.Store
	profile  *profile.Follower
	pulls    *imagepull.Manager
	archives *preload.Loader
	stager   *stager.Stager
	staging  staging.Stager // stager with the binaries of ClusterVersions; nil with an external datastore
	upstream *timesync.Upstream
	backups  atomic.Pointer[sitebackup.Service] // of a server, once it belongs to a site
	subnet   func() netip.Prefix                // of addr, once that is known

	shipTelemetry func(hub ship.Hub, leading func() (uint64, bool)) // set by addTelemetry
	ingressCounts nodetelemetry.Ingress

	disk   *unlock.Disk // nil without encryption
	bundle *bundle.Bundle
	// Our own parts reach the API with the identity that their work needs, and no more.
	asKubelet, asAgent, asController kubernetes.Interface
	informers                        informers.SharedInformerFactory // as agent; started by the component of that name
	needed                           *needed.Index

	endpoints *endpoints.View  // set under mu by addNetwork
	networks  *networks.Filter // set by addWorkload
	ownPorts  *ownports.Guard  // set by addNetwork
	probe     *netprobe.Probe  // set by addNetwork
	dnsRoute  run.Component    // set by addNetwork, unless CoreDNS is disabled
	hostnet   hostnet.Config
	repairs   *hostnet.Keeper // set by addWorkload

	kubeLog  process.Logging
	health   health.Registry
	peers    *peers.Network
	support  *support.Service
	sessions sessionState
	verdict  verdict.Service
	fitness  atomic.Pointer[liveness.Fitness] // of a server, once it belongs to a site
	ups      ups.Monitor
	diskLoad diskLoad
	devices  twins.Service
	rekey    rekeying.Service

	machine func() error // waits for what prepareMachine returns

	mu     sync.Mutex
	host   []status.Problem // what the check of the machine at the start found
	pkiNow []pki.Problem
	member *run.Group        // the parts of an agent that has joined
	site   *deploy.Manifests // of a server, once it is made
	time   *clocksync.Keeper

	servers func(context.Context) []status.Server // of the site; nil on an agent
	guests  []Guest
	volumes *controller.Controller
	// hubPrograms is where the hub has programs of other versions; nil without a hub.
	hubPrograms func(sum string) rolling.Source
	hubOnline   func() bool       // nil as well
	upgradeGate rolling.Gate      // nil as well
	versions    dynamic.Interface // reads the ClusterVersion; nil on an agent, and with somebody else's datastore
}

// New prepares a node; it starts nothing and changes nothing on disk.
func New(cfg config.Config, built time.Time, log *slog.Logger) *Node {
	paths := layout.New(cfg.DataDir)
	n := &Node{cfg: cfg, log: log, paths: paths, environ: os.Environ(), clock: pki.NewClock(cfg.DataDir, built), vip: virtualip.Load(cfg, paths.VIP)}
	n.hostnet = hostnet.NewConfig(log)
	n.ip = nodeip.New(nodeip.Config{
		Fixed: cfg.NodeIP, VIPs: n.vip.All, Networks: n.furtherNetworks, AddressFile: paths.Address, HomeFile: paths.HomeUplink,
		Report: n.hostnet.Ledger.Reporter(hostnet.FallbackLink),
	}, log)
	n.settings = store.New(paths.SiteSettings, log)
	n.subnet = sync.OnceValue(func() netip.Prefix { return nodeip.Subnet(n.addr) })
	n.peers = peers.New(peers.Config{
		Name: func() string { return n.cfg.NodeName }, Port: peers.Port, Members: n.knownServers,
		NodeFile: paths.AgentClient, NodePrefix: pki.UserAgentPrefix, NodeGroup: pki.GroupAgents,
		ServerFile: paths.Controller, ServerUser: pki.UserController, CAFile: paths.AgentClientCA,
	})
	n.support = n.newSupport()
	n.support.Register()
	n.devices.Register(n.peers)
	return n
}

// prepare does what every role does before its components are made.
func (n *Node) prepare(ctx context.Context, began time.Time) error {
	if os.Geteuid() != 0 {
		return remedy.Wrap(errors.New("a node needs the rights of root"), "start it with sudo, or as the service that the installer makes")
	}
	if addr, err := n.ip.Candidate(); err == nil { // else it is looked at when there is one
		if err := n.checkRanges(addr); err != nil {
			return err
		}
	}
	if n.cfg.Role == config.Server {
		if err := minorOnDisk(n.cfg).Check(kubeminor.Own()); err != nil {
			return err
		}
	}
	machine.ProtectFromOOM(n.cfg.KubeletArgs, n.log)
	lean.Start(lean.Room)
	if err := n.loadSiteSettings(); err != nil {
		return err
	}
	if err := os.MkdirAll(n.cfg.DataDir, 0o755); err != nil {
		return remedy.Wrap(fmt.Errorf("make the data directory: %w", err), "make it writable, or choose another with --data-dir")
	}
	for _, dir := range []string{RunDir, n.paths.StaticPods, filepath.Dir(n.paths.KubeletConfig)} {
		if err := os.MkdirAll(dir, 0o711); err != nil {
			return remedy.Wrap(fmt.Errorf("make directory: %w", err), "check that the file system is writable and not full")
		}
	}
	var err error
	if n.upgrades, err = upgrader.New(n.cfg.DataDir, n.ails); err != nil {
		return err
	}
	if n.trying, err = n.upgrades.Start(ctx, n.log); err != nil {
		return err
	}
	if n.cfg.Role == config.Agent && !n.trying { // the site may upgrade an agent that has been off for several minors
		if err := minorOnDisk(n.cfg).Check(kubeminor.Own()); err != nil {
			return err
		}
	}
	n.trouble(n.upgrades.Problems)
	n.kubeLog, err = process.Init(process.Config{Verbosity: n.cfg.Verbosity, OnExit: func(code int, stack []byte) {
		n.log.Error("a Kubernetes component ended the process", "code", code, "stack", string(stack))
	}}, n.log)
	if err != nil {
		return err
	}
	if n.bundle, err = bundle.Open(n.cfg.DataDir, n.log); err != nil {
		return err
	}
	// kube-proxy, policies and mounts look for nft and mount here.
	if err := os.Setenv("PATH", machine.SearchPath(n.bundle.Paths(), os.Getenv("PATH"), n.cfg.PreferBundledBin)); err != nil {
		return err
	}
	if n.name, err = registration.ChooseName(n.cfg, n.paths, n.log); err != nil {
		return err
	}
	n.cfg.NodeName = n.name.Node
	n.note(n.name.Renamed)
	n.machine = sync.OnceValue(func() error { return n.prepareMachine(ctx) })
	go func() { _ = n.machine() }() // the error is for whoever waits for it
	if n.addr, err = n.ip.Resolve(ctx, n.statusPage(began)); err != nil || n.ip.OnFallback() {
		return err
	}
	if err := n.checkRanges(n.addr); err != nil {
		return err
	}
	n.ip.Commit()
	return nil
}

// prepareMachine makes the machine fit and checks it. It takes half a second, in which certificates are made.
func (n *Node) prepareMachine(ctx context.Context) error {
	if err := cgroup.Prepare(cgroup.Config{}, n.log); err != nil {
		return err
	}
	if _, err := n.bundle.Unpack(); err != nil { // the checks try the carried nft
		return err
	}
	machine.LoadModules(ctx, n.log)
	err := machine.ShortenSYNTimeout(machine.SYNTimeoutFile)
	if err != nil {
		n.log.Warn("a few connections to a Service may fail for two minutes after a failover", "err", err)
	}
	if !n.cfg.ProtectKernelDefaults {
		_ = machine.RaiseInotifyInstances(machine.InotifyInstancesFile) // the host check reports a limit that stays low
	}
	n.reclaimPorts(ctx)
	return n.checkHost(ctx)
}

// connect makes a client with the identity of a kubeconfig.
func connect(kubeconfig string) (kubernetes.Interface, error) {
	cfg, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", kubeconfig, err)
	}
	cfg.QPS, cfg.Burst = 50, 100
	cfg.ContentType = "application/vnd.kubernetes.protobuf"
	cfg.AcceptContentTypes = "application/vnd.kubernetes.protobuf,application/json"
	return kubernetes.NewForConfig(cfg)
}

// connectNode makes the clients that every node has.
func (n *Node) connectNode() error {
	kubelet, err := connect(n.paths.KubeletKubeconfig)
	if err != nil {
		return err
	}
	agent, err := connect(n.paths.AgentKubeconfig)
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.asKubelet, n.asAgent = kubelet, agent
	n.informers = informers.NewSharedInformerFactoryWithOptions(agent, 0, informers.WithTransform(slim))
	return nil
}

// slim takes from an object what none of our parts reads, before it goes into the shared cache.
func slim(object any) (any, error) {
	if o, err := meta.Accessor(object); err == nil {
		o.SetManagedFields(nil)
	}
	return object, nil
}

// sharedInformers runs the informers that the node's parts have asked for when they were made. It comes last among those who ask.
func (n *Node) sharedInformers() run.Component {
	return run.Func("informers", func(ctx context.Context, ready func()) error {
		n.informers.StartWithContext(ctx)
		ready()
		<-ctx.Done()
		n.informers.Shutdown()
		return nil
	})
}
