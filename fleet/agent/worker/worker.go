// Package worker reconciles each app with its active release: hooks, pruning and drift repair.
//
// A release of an app is identified by its key, wire.App.Key, which covers the bundle and the values. The wanted
// release is the one that the site has activated. The good release is the last one that was healthy here.
//
// Package probation decides what is rolled back. The worker submits each finding about the wanted release to that
// release's trial (trial.go), and applies the good release once the wanted one is rejected. It also publishes facts for
// the judge of the site's verdict (facts.go), which takes changes back and puts them back (search.go).
package worker

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/workqueue"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/metrics"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/internal/retry"
)

// Config is the part of agent.Config that a worker needs.
type Config struct {
	Kube     *rest.Config
	KV       records.KV
	Identity releases.Identity
	Volumes  health.Volumes
	Adopted  bool
	// Store the logs of failed containers. That is pointless at a site that refuses remote access.
	KeepLogs bool
	Now      func() time.Time
	Pace     pace.Intervals
	Log      *slog.Logger

	Operations operation.Site // may be nil
	Requests   traffic.Reader // may be nil
}

// Orders are the hub's recovery orders. WhyStopped is empty while the apps may run.
type Orders interface {
	Load(ctx context.Context) error
	WhyStopped() string
}

// Worker reconciles the cluster with the active releases, one app at a time.
type Worker struct {
	cfg    Config
	log    *slog.Logger
	depot  *depot.Depot
	states *report.States
	epoch  uint64
	queue  workqueue.TypedRateLimitingInterface[string]
	watch  *cluster.Watcher
	c      *cluster.Cluster
	begun  chan struct{} // closed once c is set
	Orders Orders        // may stop the site's own apps; nil for a guest's worker
	Guest  *guest.Map    // nil for the site's own apps
	// Verdict returns the site's last verdict. It is nil at a site without one, and for a guest's worker.
	Verdict func() wire.Trade
	// NodeTransition returns when the site has last lost or regained a node. It is nil if Verdict is.
	NodeTransition func() time.Time
	// releasesChanged is signalled whenever the assigned, running or good releases may have changed.
	releasesChanged chan struct{}

	mu    sync.Mutex
	apps  map[string]*appState
	facts map[string]appFacts
	roles roles
	// awaited covers the starts of all facts.
	awaited probation.Awaited
}

// appState is what the worker remembers of an app between two reconciles. The queue never runs two reconciles of one
// app at once, so most fields need no lock. mu guards those that watches and other apps' reconciles use.
type appState struct {
	done      string // key of the release that is applied in full
	verified  time.Time
	objects   []cluster.Ref
	sources   map[cluster.Ref]*unstructured.Unstructured // as applied, for drift repair
	rules     []wire.HealthRule
	hidden    []secrets.Value // secret values, redacted from every status
	note      string          // names the objects that left the app and were not deleted
	alone     []string        // objects that are annotated to be left as they are
	held      bool
	fresh     bool       // the app is new to the site
	said      wire.State // the state that the last reconcile reported
	progress  wire.Progress
	trial     *records.Trial // nil until it was read
	tried     string         // key of the release whose trial this server has begun to time
	clock     probation.Clock
	postponed bool // the app's ClusterVersion waits for a window or a hold

	guards   wire.Guards // of the release that is applied
	remarks  []string    // where the site had to depart from that release
	warnings [][]string  // the last result of each of warningChecks
	blockage apply.Blockage
	repairs  repairs
	replaced sets.Set[string] // stuck pods that were deleted for that release
	stale    atomic.Bool      // another app has changed configuration that this one reads

	inUse      []cluster.Ref // have left the app, and stay until the release is healthy; see spareInUse
	succession succession

	logs logState

	teardown     teardown
	leftoversDue time.Time // when the objects that stay of a removed app are read again

	trialExpired atomic.Bool // ForgetFailure has changed the record since the last reconcile began

	c         *cluster.Cluster // for the content of the release that is applied; see Worker.actFor
	isGuard   bool             // of a team
	podRanges []string         // in a guard's NetworkPolicies

	disturbance string // Operations.Disturbed at this reconcile

	meter          *metrics.Meter // nil until the app is healthy
	metricWarnings []string

	startup    startup
	scaledDown atomic.Bool // somebody has scaled a workload to zero
	placement  placement
	spared     bool // see noteOutage

	wasStopped bool        // by an order, at the last look
	goodServes atomic.Bool // the wanted release waits for another app, and the good one is healthy meanwhile

	past          *pastWork // of the applied release; nil unless the app is being restored
	restoredFails time.Time // since when the backup's release cannot be applied

	run       *hookRun // the applied release's action, until its post hooks have run
	hookClock hookClock
	hookMarks map[cluster.Ref]string // apply.ChangedAt of the hooks that the applied release's action has changed

	mu    sync.Mutex
	dirty map[cluster.Ref]bool
	reads []reader
}

const (
	appsAtOnce = 3
	retryMost  = 60 // the longest pause between retries, as a multiple of the first
)

// New returns a worker whose writes are fenced by epoch. The caller sets Orders or Guest before Run.
func New(cfg Config, d *depot.Depot, s *report.States, epoch uint64) *Worker {
	limit := workqueue.NewTypedItemExponentialFailureRateLimiter[string](cfg.Pace.Retry, retryMost*cfg.Pace.Retry)
	return &Worker{
		cfg: cfg, log: cfg.Log, depot: d, states: s, epoch: epoch, queue: workqueue.NewTypedRateLimitingQueue(limit), apps: map[string]*appState{},
		begun: make(chan struct{}), releasesChanged: make(chan struct{}, 1), facts: map[string]appFacts{}, roles: newRoles(),
	}
}

// Begun is closed once the worker has connected to the site's API.
func (w *Worker) Begun() <-chan struct{} { return w.begun }

// Cluster may be called only after Begun is closed.
func (w *Worker) Cluster() *cluster.Cluster { return w.c }

// ReleasesChanged is signalled when the site may need other images.
func (w *Worker) ReleasesChanged() chan struct{} { return w.releasesChanged }

// Accepted tells the worker that other releases are active now. before is the previous desired state, and may be nil.
//
// The next report tells the hub that the site has the new releases. So each app that differs, if only in its values,
// becomes pending at once. Otherwise the hub would count the app as healthy before it has run with the new values.
func (w *Worker) Accepted(before *wire.Desired) {
	keys := map[string]string{}
	if before != nil {
		for _, a := range before.Apps {
			keys[a.Name] = a.Key()
		}
	}
	w.mu.Lock()
	for _, a := range w.depot.Current().Apps {
		if was, has := w.states.Of(a.Name); has && keys[a.Name] != a.Key() {
			w.states.Set(wire.AppStatus{Name: a.Name, Wanted: a.Bundle, Bundle: was.Bundle, Objects: was.Objects, State: wire.StatePending})
		}
	}
	w.mu.Unlock()
	w.wakeExcept(w.unaffected(before))
	pace.Poke(w.releasesChanged)
}

// say reports the status that a reconcile has found for release a. Another release may have become active meanwhile,
// about which the status says nothing. Then say drops the status and returns false.
func (w *Worker) say(a wire.App, st wire.AppStatus) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.ContainsFunc(w.depot.Current().Apps, func(now wire.App) bool { return now.Name == a.Name && now.Key() == a.Key() }) {
		return false
	}
	w.states.Set(st)
	return true
}

// Wake queues a reconcile of every app.
func (w *Worker) Wake() { w.wakeExcept(nil) }

func (w *Worker) wakeExcept(skipped sets.Set[string]) {
	want := w.depot.Current()
	if want == nil {
		w.states.Expect(nil)
		return
	}
	var names []string
	for _, a := range want.Apps {
		names = append(names, a.Name)
	}
	w.states.Expect(names)
	w.mu.Lock()
	all := slices.AppendSeq(names, maps.Keys(w.apps)) // the active apps, and those that are to be removed
	w.mu.Unlock()
	for _, name := range slices.DeleteFunc(all, skipped.Has) {
		w.queue.Forget(name)
		w.queue.Add(name)
	}
}

// Run works until ctx ends.
func (w *Worker) Run(ctx context.Context) {
	defer w.queue.ShutDown()
	if !w.begin(ctx) {
		return
	}
	defer w.watch.Stop()
	var wg sync.WaitGroup
	for range appsAtOnce {
		wg.Go(func() {
			for {
				name, stop := w.queue.Get()
				if stop {
					return
				}
				w.look(ctx, name)
				w.queue.Done(name)
			}
		})
	}
	<-ctx.Done()
	w.queue.ShutDown()
	wg.Wait()
}

// begin retries until the API answers, the newest accepted release is loaded and the apps with an inventory are known.
// It returns false if ctx ends first.
func (w *Worker) begin(ctx context.Context) bool {
	backoff := retry.Backoff{First: w.cfg.Pace.Retry, Max: time.Minute}
	for {
		err := w.prepare(ctx)
		if err == nil {
			close(w.begun)
			w.Wake()
			return true
		}
		if ctx.Err() == nil {
			w.log.Info("waiting for the site's API", "err", err)
		}
		if !backoff.Wait(ctx) {
			return false
		}
	}
}

func (w *Worker) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := w.depot.Settle(ctx); err != nil {
		return fmt.Errorf("find the accepted release: %w", err)
	}
	if w.Orders != nil {
		if err := w.Orders.Load(ctx); err != nil {
			return fmt.Errorf("read the site's orders: %w", err)
		}
	}
	c, err := cluster.Connect(w.cfg.Kube)
	if err != nil {
		return err
	}
	c.Guest, c.Adopted = w.Guest, w.cfg.Adopted
	known, err := records.Inventories(ctx, w.cfg.KV)
	if err != nil {
		return fmt.Errorf("read the inventories: %w", err)
	}
	w.c, w.watch = c, cluster.NewWatcher(c, w.drifted, w.log)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range known {
		w.apps[name] = &appState{dirty: map[cluster.Ref]bool{}}
	}
	return nil
}

// drifted is called by the watches when an object of an app has changed. With content, the object needs repair.
func (w *Worker) drifted(app string, r cluster.Ref, content bool) {
	w.mu.Lock()
	s := w.apps[app]
	w.mu.Unlock()
	if s == nil {
		return
	}
	if content {
		s.mu.Lock()
		s.dirty[r.Same()] = true
		s.mu.Unlock()
	}
	w.queue.AddAfter(app, w.cfg.Pace.Report/2) // changes usually come in bursts
}
