// Package worker reconciles each app with its active release: hooks, pruning, drift repair, trial and rollback.
//
// A release of an app is identified by its key, wire.App.Key, which covers the bundle and the values. The wanted
// release is the one that the site has activated. The good release is the last one that was healthy here. When the
// wanted release differs from the good one, it is on trial, and if it is not healthy by its deadline the worker applies
// the good one again. A release that passes is watched for the rest of the deadline, and can still be rolled back. See
// records.Trial.
//
// Apart from that, the judge in package probation suspects recent changes when the shop stops trading. It searches for
// the cause by taking changes back and putting them back; search.go has the worker's side of that.
package worker

import (
	"context"
	"errors"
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

	"github.com/atollhq/atoll/fleet/agent/internal/apply"
	"github.com/atollhq/atoll/fleet/agent/internal/cluster"
	"github.com/atollhq/atoll/fleet/agent/internal/depot"
	"github.com/atollhq/atoll/fleet/agent/internal/health"
	"github.com/atollhq/atoll/fleet/agent/internal/message"
	"github.com/atollhq/atoll/fleet/agent/internal/metrics"
	"github.com/atollhq/atoll/fleet/agent/internal/pace"
	"github.com/atollhq/atoll/fleet/agent/internal/records"
	"github.com/atollhq/atoll/fleet/agent/internal/releases"
	"github.com/atollhq/atoll/fleet/agent/internal/report"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/contract/operation"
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
}

// appState is what the worker remembers of an app between two reconciles. The queue never runs two reconciles of one
// app at once, so most fields need no lock. mu guards those that watches and other apps' reconciles use.
type appState struct {
	done      string    // key of the release that is applied in full
	at        time.Time // when that apply last changed something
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
	triedAt   time.Time
	wellAt    time.Time     // since when the release on trial or watched has been healthy without a break
	pulled    time.Duration // time that the applied release's pods have waited for images
	pullsAt   time.Time     // when pods were last seen waiting for images; zero if none waits
	postponed bool          // the app's ClusterVersion waits for a window or a hold

	guards   wire.Guards // of the release that is applied
	remarks  []string    // where the site had to depart from that release
	warnings [][]string  // the last result of each of warningChecks
	blockage apply.Blockage
	repairs  repairs
	replaced sets.Set[string] // stuck pods that were deleted for that release
	stale    atomic.Bool      // another app has changed configuration that this one reads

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
	scaledDown atomic.Bool        // somebody has scaled a workload to zero
	undoes     *records.Probation // the change that stopped the trade, if the applied release is its rollback
	suspended  *records.Trial     // the stored trial, while that rollback is tentative
	skipsJobs  bool               // that rollback starts no Job, and no install or delete hook
	redoesJobs bool               // that rollback has Jobs of its own, which replace those of the change
	followed   string             // App.Key of the active release at the last followJudge
	spared     bool               // see noteOutage

	wasStopped bool        // by an order, at the last look
	goodServes atomic.Bool // the wanted release waits for another app, and the good one is healthy meanwhile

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

// look reconciles one app, reports its status, and schedules its next reconcile.
func (w *Worker) look(ctx context.Context, name string) {
	want := w.depot.Current()
	if want == nil || ctx.Err() != nil {
		return
	}
	i := slices.IndexFunc(want.Apps, func(a wire.App) bool { return a.Name == name })
	w.mu.Lock()
	s := w.apps[name]
	// An app may be wanted again while it is being removed. Creating its state in the reconcile, and not when a release
	// arrives, keeps the two in order.
	if s == nil && i >= 0 {
		s = &appState{fresh: true, dirty: map[cluster.Ref]bool{}}
		w.apps[name] = s
	}
	w.mu.Unlock()
	if s != nil {
		key := keyIn(want, name)
		s.dropExpiredTrial()
		s.teardown.follow(key)
		w.resetFacts(ctx, want, name, key)
		defer w.publishFacts(ctx, name, key, s)
	}
	if s == nil || w.stopped(want, name, s) {
		w.states.SetWarning(name, "")
		return
	}
	if i < 0 {
		w.remove(ctx, name, s)
		return
	}
	status, again, err := w.reconcile(ctx, want, want.Apps[i], s)
	if errors.Is(err, records.ErrDeposed) || ctx.Err() != nil {
		return // the next leader continues
	}
	if errors.Is(err, records.ErrOvertaken) || s.trialExpired.Load() {
		s.trial = nil
		w.queue.AddRateLimited(name)
		return
	}
	w.states.SetWarning(name, w.checkWarnings(ctx, name, s))
	was, _ := w.states.Of(name)
	if err != nil {
		status.State, status.Text = wire.StateFailed, message.Shorten(err)
		if was.Text != status.Text {
			w.log.Warn("app not applied", "app", name, "err", err)
		}
		s.said = status.State
		w.say(want.Apps[i], status)
		w.queue.AddRateLimited(name)
		// The pauses between retries can grow longer than the trial's deadline, and the rollback must not wait for
		// them.
		if s.trial != nil && s.trial.Trying != "" {
			w.queue.AddAfter(name, max(time.Until(s.trial.Since.Add(health.Deadline(s.progress))), 0)+w.cfg.Pace.Health)
		}
		// A write that returned an error may still have been stored, so the record is read again.
		s.trial = nil
		return
	}
	w.queue.Forget(name)
	s.said = status.State
	if !w.say(want.Apps[i], status) {
		return // another release is active, and has queued the app again
	}
	if was.State != status.State {
		w.log.Info("app", "app", name, "state", status.State, "text", status.Text)
		pace.Poke(w.releasesChanged)
		if w.serves(name) {
			w.wakeOthers(want, name)
		}
	}
	if s.teardown.waits != "" {
		again = min(again, w.cfg.Pace.Health)
	}
	w.queue.AddAfter(name, again)
}

// reconcile applies what the app is to run and assesses its health. again is when the next reconcile is due if nothing
// happens before.
func (w *Worker) reconcile(ctx context.Context, want *wire.Desired, a wire.App, s *appState) (st wire.AppStatus, again time.Duration, err error) {
	was, _ := w.states.Of(a.Name)
	st = wire.AppStatus{Name: a.Name, Wanted: a.Bundle, Bundle: was.Bundle, Objects: len(s.objects), State: wire.StatePending}
	key := a.Key()
	if err := w.loadTrial(ctx, a, s); err != nil {
		return st, 0, err
	}
	w.noteDisturbance(s)
	run, back := s.trial.Effective(a, key)
	waits, err := w.bring(ctx, want, a, run, back, s, st)
	w.noteOutage(key, s) // after bring, which may have begun the trial
	if waits != "" && err == nil {
		return w.whileWaiting(ctx, want, a, waits, s, st)
	}
	// These errors come from the site's records, and must not count against the release.
	if errors.Is(err, records.ErrDeposed) || errors.Is(err, records.ErrOvertaken) {
		return st, 0, err
	}
	if hook, ok := errors.AsType[*hookError](err); ok {
		return w.stoppedByHook(ctx, a, err, hook, s, st)
	}
	blocked := s.blockage.Tolerates(err, run.Key(), health.Deadline(s.progress), time.Now())
	switch {
	case err != nil && !back && s.trial.Trying == key && !s.progress.Hold && s.spent(health.Deadline(s.progress)) > health.Deadline(s.progress) && ctx.Err() == nil:
		return st, 0, w.goBack(ctx, a, key, message.Shorten(err), s, &st)
	case blocked:
		st.State, st.Text = wire.StateProgressing, message.Shorten(err)
		if back {
			st.Text = statustext.App{Rollback: statustext.RollingBack, Reason: s.trial.Reason, Now: st.Text}.Format()
		}
		return st, w.cfg.Pace.Health, nil
	case err != nil:
		return st, 0, err
	}
	st.Bundle, st.Objects = run.Bundle, len(s.objects)
	if err := w.settle(ctx, a.Name, key, s); err != nil {
		return st, 0, err
	}
	v, err := w.finishHooks(ctx, w.judge(ctx, key, s), s)
	if err != nil {
		return st, 0, err
	}
	st.State, st.Text = v.State, v.Text
	if err := w.notePostponed(ctx, key, s, &st); err != nil {
		return st, 0, err
	}
	switch {
	case back:
		st.State, st.Text = rolledBack(v, s.trial.Reason)
		st.Text = withKept(st.Text, s.note)
	case s.held && v.State == wire.StateHealthy:
		st.State, st.Text = wire.StateHeld, s.note
	case v.State == wire.StateHealthy:
		st.Text = s.remark()
	}
	st.Text = message.Join(st.Text, s.repairs.report())
	// The log is useful even if no rollback follows.
	if !back && v.State == wire.StateDegraded && s.said != wire.StateDegraded {
		w.keepLog(ctx, a, s)
	}
	switch {
	case back:
	case v.State == wire.StateHealthy:
		err = w.passed(ctx, a, key, s)
	case v.State == wire.StateDegraded && (s.trial.Trying == key || s.trial.Watched(key)) && !s.progress.Hold:
		return st, 0, w.goBack(ctx, a, key, v.Text, s, &st)
	}
	again = w.cfg.Pace.Probe
	if v.State != wire.StateHealthy {
		w.replaceStuckPods(ctx, a.Name, s)
		again = w.cfg.Pace.Health
	}
	switch {
	case err != nil:
	case s.tentative():
		// When the judge makes a tentative rollback final, the active release stays the same and nothing wakes the
		// worker. So the app is polled.
		again, err = w.cfg.Pace.Health, w.noteStandIn(ctx, a.Name, v, s)
	case v.State == wire.StateHealthy:
		again, err = w.judgeMetrics(ctx, run, back, s, &st)
	}
	return st, again, err
}

// judge assesses the health of the applied release. key is that of the wanted release.
func (w *Worker) judge(ctx context.Context, key string, s *appState) health.Verdict {
	most := health.Deadline(s.progress)
	c := s.c.Cached()
	f := health.Check(ctx, c, s.objects, s.rules, most)
	scaled := health.ScaledToZero(ctx, c, s.objects, s.sources)
	s.scaledDown.Store(len(scaled) > 0)
	// A workload that is scaled to zero makes others fail, so it is named first.
	f.Objects = append(scaled, f.Objects...)
	if s.trial.Trying == key || s.trial.Watched(key) {
		readers, rolled := w.readersHealth(ctx, s)
		f.Objects, f.Starting = append(f.Objects, readers...), append(f.Starting, rolled...)
	}
	w.noteStartup(ctx, c.Site(), f.Starting, f.Refused, s)
	s.waitForImages(f.Pulls, time.Now())
	// While an upgrade waits for a window, the clocks restart, so that the app has its whole deadline afterwards.
	if s.postponed = health.UpgradePostponed(ctx, s.c, s.objects); s.postponed {
		s.at, s.triedAt, s.pulled = time.Now(), time.Now(), 0
	}
	late := s.late(key)
	if s.trial.Watched(key) && w.NodeTransition != nil && failsOver(s.trial.Since, w.NodeTransition(), time.Now(), most) {
		late = func(time.Duration) bool { return false }
	}
	v := s.excuse(f.Verdict(most, late))
	if trying := s.trial.Trying == key; trying || s.trial.Watched(key) {
		v = s.steady(v, time.Now(), trying, w.cfg.Pace.Steady)
	}
	return v
}

// goBack records that the wanted release has failed. The next reconcile, which the caller schedules at once, applies
// the good release.
func (w *Worker) goBack(ctx context.Context, a wire.App, key, reason string, s *appState, st *wire.AppStatus) error {
	w.keepLog(ctx, a, s)
	if err := w.failed(ctx, a, key, reason, s.trial); err != nil {
		return err
	}
	st.State = wire.StateProgressing
	st.Text = statustext.App{Rollback: statustext.RollingBack, Reason: s.trial.Reason}.Format()
	return nil
}

// rolledBack returns the state and text of an app that was rolled back. v is the health of the good release.
func rolledBack(v health.Verdict, reason string) (wire.State, string) {
	switch v.State {
	case wire.StateHealthy:
		return wire.StateRolledBack, statustext.App{Rollback: statustext.RolledBack, Reason: reason}.Format()
	case wire.StateDegraded:
		return wire.StateDegraded, statustext.App{Rollback: statustext.RolledBack, Reason: reason, Now: v.Text}.Format()
	}
	return wire.StateProgressing, statustext.App{Rollback: statustext.RollingBack, Reason: reason}.Format()
}

// bring applies the release run: in full if it is new or due for verification, else only the objects that have drifted.
// a is the wanted release, and back means that run is an earlier one. If another app has to be healthy first, bring
// applies nothing and returns that app in waits.
func (w *Worker) bring(ctx context.Context, want *wire.Desired, a, run wire.App, back bool, s *appState, st wire.AppStatus) (waits string, err error) {
	key := run.Key()
	moved := s.done == key && w.pruningMoved(ctx, a.Name, s)
	if s.stale.Swap(false) || moved || w.guardOutdated(ctx, s) {
		s.verified = time.Time{}
	}
	if s.done == key && time.Since(s.verified) <= w.cfg.Pace.Verify {
		return "", w.putRight(ctx, a.Name, s)
	}
	b, err := w.depot.Bundle(run.Bundle)
	if err != nil {
		return "", err
	}
	if b.App != a.Name {
		return "", fmt.Errorf("the bundle is that of the app %s", b.App)
	}
	restored := s.trial.StartsRestored(key)
	if on := w.waitsFor(want, b, restored); on != "" && s.done != key && ((!back && s.undoes == nil && !s.putBack()) || restored) {
		inv, _, err := records.ReadInventory(ctx, w.cfg.KV, a.Name)
		if err != nil {
			return "", err
		}
		// If the inventory has this release, an earlier leader has applied it. It runs already, and must be maintained
		// whatever state the dependency is in.
		if inv.Want != key {
			return on, nil
		}
	}
	s.progress = b.Progress
	if !back {
		// The key that opens a release's secrets may arrive after the release. The trial begins only once they can be
		// opened, or the wait would count as the release's failure.
		if _, err := releases.SecretsOf(w.cfg.Identity, run, b); err != nil {
			return "", err
		}
		if err := w.try(ctx, a.Name, key, s); err != nil {
			return "", err
		}
		if s.tried != key {
			s.tried, s.triedAt, s.wellAt = key, time.Now(), time.Time{}
		}
	}
	// A new app is reported as pending. An app that an earlier leader has applied is not fresh, and gets no status
	// until its health is known.
	if s.fresh {
		s.fresh = false
		w.states.Set(st)
	}
	why := records.ToRelease
	switch {
	case restored: // this cluster has never had the app, so it is installed
	case back && s.trial.Bad == a.Key(), s.undoes != nil && s.undoes.Key != "":
		why = records.ToRollBack
	case back:
		why = records.ToMaintain
	}
	return "", w.applyAll(ctx, run, b, key, why, s)
}
