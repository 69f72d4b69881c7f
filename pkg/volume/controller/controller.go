// Package controller runs a server's share of the replicated volumes. It implements api.Site and the CSI driver's work.
//
// Each server hands the catalog's records to its replicator, mounts what its kubelet asks for, and restarts pods whose
// mount has broken. A volume's owner places its copies, because only its engine knows which ones are really current. The
// datastore's leader replaces owners that are gone and serves the claims. All of that is level-triggered, and every change
// of a record is a compare-and-swap, so two servers that both believe they are in charge do no harm.
//
// Until the site has a volume or a claim for one, there is one watch on the datastore and nothing else: no process,
// socket, port or timer.
package controller

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/cache"
	events "k8s.io/client-go/tools/record"
	"k8s.io/klog/v2"

	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/version"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/claims"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/csi"
	loopdevice "github.com/atollhq/atoll/pkg/volume/device/loop"
	"github.com/atollhq/atoll/pkg/volume/ext4"
	"github.com/atollhq/atoll/pkg/volume/migrate"
	"github.com/atollhq/atoll/pkg/volume/report"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

// interval is the longest time between two passes of a loop. Most are started sooner, by a change.
const interval = 3 * time.Second

// Member is a server of the site.
type Member struct {
	Name string
	// ReportURL reaches that server's ReportHandler through Config.Peers.
	ReportURL string
}

// Config is what the controller needs from its node.
type Config struct {
	Node    string
	Address string // on which the replicator listens
	// Dir holds the copies, and RunDir the mounts of migrations.
	Dir, RunDir, KubeletDir string
	// Replicator is the path of its binary, and ToolsDir holds the file system tools.
	Replicator, ToolsDir string
	// SecretFile is a PEM file that all servers have and no agent has. The replicators' certificates derive from it.
	SecretFile string

	Datastore *clientv3.Client
	// Confirm is described at catalog.New. Quorum and Leads answer at once, from what the server believes.
	Confirm       func(context.Context) error
	Quorum, Leads func() bool
	// Restored is set if the datastore has just been restored from a snapshot.
	Restored bool
	// Recovery returns the site's last recovery from quorum loss, or nil. The function may be nil too.
	Recovery func(context.Context) *survivor.Recovery
	Members  func() []Member
	Peers    *http.Client

	Client    kubernetes.Interface
	Informers informers.SharedInformerFactory // started by the caller, after New
	// WithoutClass leaves out the class replicated, and WithoutDefault the class automatic. The site's own classes and
	// existing volumes work all the same.
	WithoutClass, WithoutDefault bool
	// CopyTree, Turns and LocateVolume are described at migrate.Migrator.
	CopyTree     func(ctx context.Context, from, to string, stop func() error) error
	Turns        migrate.Turns
	LocateVolume func(*corev1.PersistentVolume) string
	// RestoreTurns is the turn that Swap takes.
	RestoreTurns migrate.Turns
	// Admit may keep a claim from a new or a larger volume.
	Admit claims.Admission
}

// Controller is a run.Component.
type Controller struct {
	cfg        Config
	log        *slog.Logger
	catalog    *catalog.Catalog
	replicator *supervisor.Supervisor
	objects    claims.Objects
	informers  []cache.SharedIndexInformer
	locks      locks

	// Each loop has its own signal that something has changed.
	wakeNode, wakeSite, wakeClaims, wakeMigration chan struct{}

	active      atomic.Bool                         // the site has needed the driver since this process began
	marked      atomic.Bool                         // the records of a restored datastore are marked as such
	noDriver    atomic.Bool                         // the host cannot mount volumes
	ungrown     sync.Map                            // IDs of volumes whose file system could not grow while it was mounted
	credentials atomic.Pointer[control.Credentials] // once the controller is active
	migrator    atomic.Pointer[migrate.Migrator]    // as credentials
	admitting   sync.Mutex                          // from checking the room for a volume until it is recorded

	mu        sync.Mutex
	resolvers []api.Resolver
	peers     report.Nodes         // the other servers' last reports
	failures  map[string]error     // by record ID; see report.Volume
	measured  map[string]api.Usage // by record ID
	problems  map[string]error     // of this node, by what has them
	unsettled time.Time            // since when a copy on a live server has been behind; see UpgradeGate
}

// New returns the controller. It touches no disk.
func New(cfg Config, log *slog.Logger) *Controller {
	core := cfg.Informers.Core().V1()
	c := &Controller{
		cfg: cfg, log: log.With("component", "volumes"),
		objects: claims.Objects{
			Claims: core.PersistentVolumeClaims().Lister(), Volumes: core.PersistentVolumes().Lister(), Pods: core.Pods().Lister(), Nodes: core.Nodes().Lister(),
		},
		informers: []cache.SharedIndexInformer{
			core.PersistentVolumeClaims().Informer(), core.PersistentVolumes().Informer(), core.Pods().Informer(), core.Nodes().Informer(),
		},
		wakeNode: make(chan struct{}, 1), wakeSite: make(chan struct{}, 1), wakeClaims: make(chan struct{}, 1), wakeMigration: make(chan struct{}, 1),
		failures: map[string]error{}, problems: map[string]error{},
	}
	c.marked.Store(!cfg.Restored)
	c.catalog = catalog.New(cfg.Datastore, cfg.Confirm, c.wake)
	c.replicator = supervisor.New(supervisor.Config{Dir: cfg.Dir, Binary: cfg.Replicator, Tools: ext4.Tools{Dir: cfg.ToolsDir}, Swap: c.swap}, c.log)
	return c
}

// Name implements run.Component.
func (*Controller) Name() string { return "volumes" }

// AddResolver adds a source of content for new claims.
func (c *Controller) AddResolver(r api.Resolver) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.resolvers = append(c.resolvers, r)
}

// Active reports whether the site has had a replicated volume, or a claim for one, since this process began.
func (c *Controller) Active() bool { return c.active.Load() }

// Marked reports whether the records of a restored datastore are marked. Until then, Config.Restored must be set again
// after a restart.
func (c *Controller) Marked() bool { return c.marked.Load() }

func (c *Controller) wake() {
	for _, signal := range []chan struct{}{c.wakeNode, c.wakeSite, c.wakeClaims, c.wakeMigration} {
		loop.Wake(signal)
	}
}

// Run implements run.Component. Mounted volumes keep working after it has returned.
func (c *Controller) Run(ctx context.Context, ready func()) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	workers.Go(func() { c.catalog.Run(ctx) })
	ready()
	for !c.marked.Load() && ctx.Err() == nil {
		if c.marked.Store(c.markRestored(ctx) == nil); !c.marked.Load() {
			retry.Sleep(ctx, time.Second)
		}
	}
	// Before the API is up: a mounted volume may be waiting for a swap.
	workers.Go(func() { _ = c.replicator.Run(ctx, func() {}) }) // never fails
	for _, informer := range c.informers {
		wake := func(any) { c.wake() }
		handler, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: wake, UpdateFunc: func(_, _ any) { c.wake() }, DeleteFunc: wake})
		if err != nil || !cache.WaitForCacheSync(ctx.Done(), informer.HasSynced) {
			return unlessEnded(ctx, err)
		}
		defer func() { _ = informer.RemoveEventHandler(handler) }() // fails only for a handler of another informer
	}
	workers.Go(func() { c.ensureClass(ctx) })
	if err := c.awaitNeed(ctx); err != nil {
		return unlessEnded(ctx, err)
	}
	c.active.Store(true)
	return unlessEnded(ctx, c.serve(ctx, &workers))
}

func unlessEnded(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// ensureClass tries until it succeeds: the API may be without quorum.
func (c *Controller) ensureClass(ctx context.Context) {
	for ; ctx.Err() == nil; retry.Sleep(ctx, interval) {
		within, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := claims.EnsureAutomaticClass(within, c.cfg.Client, !c.cfg.WithoutDefault)
		if err == nil {
			err = claims.EnsureClass(within, c.cfg.Client, !c.cfg.WithoutClass)
		}
		if cancel(); err == nil {
			return
		}
		c.log.Debug("the class of replicated volumes is not settled yet", "err", err)
	}
}

func (c *Controller) markRestored(ctx context.Context) error {
	view, err := c.catalog.View(ctx)
	for _, e := range view.Entries {
		_, failed := c.catalog.Update(ctx, e.ID, func(e *catalog.Entry) error {
			e.Record = e.Record.Restored()
			return nil
		})
		if !errors.Is(failed, api.ErrNotFound) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

// awaitNeed returns nil once the site has a volume or wants one, or this node has something to delete.
func (c *Controller) awaitNeed(ctx context.Context) error {
	for first := true; ; first = false {
		view, err := c.catalog.View(ctx)
		if err != nil {
			return err
		}
		copies, _ := os.ReadDir(c.copyDir("")) // missing before the first volume
		wanted, err := c.objects.Wanted(ctx, c.cfg.Client)
		if wanted || len(view.Entries)+len(view.Tombstones)+len(view.Unreadable)+len(copies) > 0 {
			return nil
		}
		if first { // the kubelet would keep dialling the socket of an earlier run
			if err := os.Remove(csi.RegistrationSocket(c.cfg.KubeletDir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		var retry <-chan time.Time
		if err != nil || c.objects.Unbound() { // its class may be created later
			retry = time.After(10 * interval)
		}
		if !loop.WaitUntil(ctx, c.wakeNode, retry) {
			return ctx.Err()
		}
	}
}

// serve starts the loops and runs the CSI driver.
func (c *Controller) serve(ctx context.Context, workers *sync.WaitGroup) error {
	credentials, err := deriveCredentials(c.cfg.SecretFile, c.cfg.Node)
	if err != nil {
		return fmt.Errorf("make the replicator's certificate: %w", err)
	}
	c.credentials.Store(&credentials)
	c.checkHost() // before the first claim is served
	broadcaster := events.NewBroadcaster(events.WithContext(klog.NewContext(ctx, logr.Discard())))
	broadcaster.StartRecordingToSink(&typedcorev1.EventSinkImpl{Interface: c.cfg.Client.CoreV1().Events("")})
	recorder := broadcaster.NewRecorder(scheme.Scheme, corev1.EventSource{Component: api.DriverName, Host: c.cfg.Node})

	provisioner := &claims.Reconciler{Objects: c.objects, Client: c.cfg.Client, Events: recorder, Site: c, Resolve: c.resolve, Admit: c.cfg.Admit, Log: c.log}
	migrator := &migrate.Migrator{
		Objects: c.objects, Node: c.cfg.Node, Client: c.cfg.Client, Events: recorder, Site: c,
		Copy: c.cfg.CopyTree, Turns: c.cfg.Turns, LocateVolume: c.cfg.LocateVolume, Log: c.log,
	}
	c.migrator.Store(migrator)
	site := &siteLoop{Controller: c, events: recorder, workers: workers}
	repeat := func(wake <-chan struct{}, pass func(context.Context)) {
		workers.Go(func() {
			for ctx.Err() == nil {
				pass(ctx)
				retry.Sleep(ctx, 50*time.Millisecond) // a burst of changes makes one pass
				loop.WaitUntil(ctx, wake, time.After(interval))
			}
		})
	}
	// Handing records over has a loop of its own, because the others wait for the network.
	members := lastKnown(c.cfg.Members)
	repeat(c.wakeNode, func(context.Context) { c.replicator.Apply(c.desired(credentials, members())) })
	repeat(c.wakeSite, site.reconcile)
	repeat(nil, func(ctx context.Context) {
		if len(c.catalog.Cached().Entries) > 0 {
			c.refresh(ctx)
		}
	})
	repeat(nil, c.measure)
	repeat(nil, (&grower{Controller: c}).reconcile)
	repeat(c.wakeClaims, func(ctx context.Context) {
		if c.cfg.Leads() {
			provisioner.Reconcile(ctx)
		}
	})
	repeat(c.wakeMigration, migrator.Reconcile)
	workers.Go(func() {
		for ctx.Err() == nil && loop.Wait(ctx, c.replicator.Changed()) {
			c.wake()
		}
	})
	return c.serveCSI(ctx)
}

// serveCSI registers the driver only on a node that can mount volumes, so that the scheduler avoids the others.
func (c *Controller) serveCSI(ctx context.Context) error {
	for ; c.noDriver.Load(); c.checkHost() {
		if retry.Sleep(ctx, 30*time.Second); ctx.Err() != nil {
			return nil
		}
	}
	return csi.Serve(ctx, csi.Config{
		KubeletDir: c.cfg.KubeletDir, Node: c.cfg.Node, Version: version.Version, Volumes: c, Mounter: c,
		Registered: func(err error) {
			if err != nil {
				err = remedy.Wrap(fmt.Errorf("the kubelet has not registered the driver of replicated volumes: %w", err), "it tries again, and needs the API for that")
			}
			_ = c.setProblem("registration", err) // returns its argument
		},
	})
}

func (c *Controller) checkHost() {
	c.noDriver.Store(c.setProblem("host", loopdevice.CheckHost()) != nil)
}

// setProblem records or clears a problem of this node, and returns err.
func (c *Controller) setProblem(key string, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.problems, key); err != nil {
		c.problems[key] = err
	}
	return err
}

func (c *Controller) setFailure(recordID string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.failures, recordID); err != nil {
		c.failures[recordID] = err
	}
}

func (c *Controller) failure(recordID string) *control.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return control.NewError(c.failures[recordID])
}
