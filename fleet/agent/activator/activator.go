// Package activator holds back each assigned release until its images are staged and the site's windows allow it.
package activator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/agent/turns"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/internal/window"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/versioned"
)

// Config connects an activator to the stager, the worker and the hub.
type Config struct {
	Progress  func(a wire.App) staging.Progress // how far the images of a release are staged
	Activated func(before *wire.Desired)        // is told of each new Depot.Current
	Hello     func()                            // asks the hub again
	Online    func() bool
	PowerGate func() string    // see activation.Site.Power; may be nil
	Judge     *probation.Judge // nil at a site without a verdict
	Identity  releases.Identity
	Now       func() time.Time
	Pace      pace.Intervals
	Log       *slog.Logger

	// ForgetFailure makes the worker forget that the release with a key has failed its health or metric rules.
	ForgetFailure func(ctx context.Context, app, key string) error

	// Operations and Trade may be nil; see turns.Queue.
	Operations operation.Site
	Trade      func(context.Context) wire.Trade
}

// Activator stands between the hub's assignment and the worker, while this server leads. It hands each changed app to
// the worker when package activation says so. Until then the worker maintains the release that runs.
type Activator struct {
	cfg     Config
	depot   *depot.Depot
	states  *report.States
	wake    chan struct{}
	Contact *Contact

	mu       sync.Mutex // held for a whole review
	settled  bool       // the depot agrees with the datastore
	record   *Record
	stored   []byte        // record as it is in the datastore
	active   *wire.Desired // that the worker was told of
	calendar calendarCache
	bundles  map[wire.Digest]bundleFacts
	stalls   map[string]stall // by App.Key
	waits    map[string]wire.AppStatus
	shownAt  time.Time // when progress last changed in waits

	releases, upgrades turns.Queue
}

// New returns an activator that has not heard from the hub yet.
func New(cfg Config, d *depot.Depot, s *report.States) *Activator {
	queue := turns.Queue{Site: cfg.Operations, Trade: cfg.Trade}
	return &Activator{
		cfg: cfg, depot: d, states: s, wake: make(chan struct{}, 1), active: d.Current(), releases: queue, upgrades: queue,
		Contact: &Contact{patience: cfg.Pace.Silent, askedAt: time.Now(), hello: cfg.Hello, online: cfg.Online},
	}
}

// Wake requests a review without waiting for the result.
func (a *Activator) Wake() { pace.Poke(a.wake) }

// Assignment is a document of the hub whose bundles are in the store.
type Assignment struct {
	Env     wire.Envelope
	Desired *wire.Desired
}

// Run reviews until ctx ends. It polls, because a hold may be set on any server and a clock may jump.
func (a *Activator) Run(ctx context.Context) {
	for ctx.Err() == nil {
		reviewCtx, cancel := context.WithTimeout(ctx, time.Minute)
		waiting, err := a.Review(reviewCtx, nil)
		cancel()
		if err != nil && ctx.Err() == nil {
			a.cfg.Log.Debug("waiting releases are not reviewed", "err", err)
		}
		pause := a.cfg.Pace.Mirror
		if waiting || err != nil {
			pause = a.cfg.Pace.Health
		}
		timer := time.NewTimer(pause)
		loop.WaitUntil(ctx, a.wake, timer.C)
		timer.Stop()
	}
}

// Review activates what may be activated, of a new assignment or else of the stored one, and reports whether apps wait.
func (a *Activator) Review(ctx context.Context, incoming *Assignment) (waiting bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.load(ctx); err != nil {
		return false, err
	}
	if err := a.rollBack(ctx); err != nil {
		return false, err
	}
	hold, err := records.ReadHold(ctx, a.depot.KV)
	if err != nil {
		return false, err
	}
	record := *a.record
	assigned := a.depot.Assigned()
	if incoming != nil {
		assigned = incoming.Desired
		record.First = firstApps(record.First, a.active, assigned)
	}
	if err := a.retry(ctx, assigned); err != nil {
		return false, err
	}
	a.Contact.update(&record, a.cfg.Now())
	site := a.site(&record, assigned, hold)
	changes, err := a.changes(ctx, assigned, record.First)
	if err == nil {
		err = a.withholdRejected(ctx, assigned, changes)
	}
	if err != nil {
		return false, err
	}
	record.Arrivals = arrivals(record.Arrivals, assigned, changes)
	decisions := a.plan(ctx, site, changes)
	waits := a.describe(changes, decisions)
	record.Waiting = report.Sorted(waits)[:min(len(waits), maxListedWaits)]
	// The record goes first: an assignment must never be stored without its approval.
	if err := a.store(ctx, &record); err != nil {
		return false, err
	}
	if err := a.beginProbation(ctx, assigned, changes, decisions); err != nil {
		return false, err
	}
	if running := withRestored(a.active, changes, decisions); incoming != nil || len(decisions) < len(changes) || running != a.active {
		if err := a.commit(ctx, incoming, assigned, running, decisions); err != nil {
			a.settled = false // a write that failed may have arrived all the same
			return false, err
		}
	}
	a.publish(assigned, waits, site)
	for _, c := range changes {
		if c.rejected { // waits for nothing but a push
			delete(decisions, c.Name)
		}
	}
	a.Contact.keepFresh(decisions, site.Approval)
	return len(decisions) > 0, nil
}

// load brings the depot and the record up to date at the start of a term, and after a failed write.
func (a *Activator) load(ctx context.Context) (err error) {
	if !a.settled {
		if err := a.depot.Settle(ctx); err != nil {
			return fmt.Errorf("find the accepted release: %w", err)
		}
		a.settled = true
	}
	a.notify()
	if a.record == nil {
		a.record, a.stored, err = ReadRecord(ctx, a.depot.KV)
	}
	return err
}

// notify tells the worker when another document is to run.
func (a *Activator) notify() {
	if now := a.depot.Current(); now != a.active {
		before := a.active
		a.active = now
		a.cfg.Activated(before)
	}
}

func (a *Activator) store(ctx context.Context, record *Record) error {
	data, err := records.ActivationFormat.Marshal(record)
	if err != nil {
		return err
	}
	if !slices.Equal(data, a.stored) {
		if _, err := a.depot.KV.Put(ctx, keyActivation, data, -1); err != nil {
			a.stored = nil
			return err
		}
	}
	a.record, a.stored = record, data
	return nil
}

func (a *Activator) site(record *Record, assigned *wire.Desired, hold *wire.Hold) activation.Site {
	site := record.site(a.cfg.Now(), assigned, &a.calendar, hold)
	site.Contact = a.Contact.state()
	if a.cfg.PowerGate != nil {
		site.Power = a.cfg.PowerGate()
	}
	return site
}

// pendingChange is an app that differs between the assigned and the active document.
type pendingChange struct {
	activation.App
	wanted, running wire.Digest
	key             string
	progress        staging.Progress
	restored        *wire.App // the release from a backup, while no other is active
	rejected        bool      // the change was rolled back because it stopped the trade
	returns         bool      // to a release that was healthy here
	reverts         bool      // to such a release that is older than the good one
}

func plannedApps(changes []pendingChange) []activation.App {
	out := make([]activation.App, len(changes))
	for i, c := range changes {
		out[i] = c.App
	}
	return out
}

func (a *Activator) changes(ctx context.Context, assigned *wire.Desired, first map[string]string) ([]pendingChange, error) {
	if assigned == a.active {
		a.bundles, a.stalls = nil, nil
		return nil, nil
	}
	var changes []pendingChange
	active := depot.ByName(a.active)
	for _, app := range assigned.Apps {
		running, runs := active[app.Name]
		delete(active, app.Name)
		key := app.Key()
		if runs && running.Key() == key {
			continue
		}
		t, err := records.ReadTrial(ctx, a.depot.KV, app.Name)
		if errors.Is(err, versioned.ErrNewer) { // the worker reports that, for this app alone
			t = &records.Trial{}
		} else if err != nil {
			return nil, err
		}
		c := pendingChange{wanted: app.Bundle, running: running.Bundle, key: key, progress: a.cfg.Progress(app)}
		// The worker would apply the release whenever its secrets arrive, which may be long after the window.
		if assigned.Schedule != nil && a.facts(app.Bundle).encrypted {
			if _, err := releases.UnsealSecrets(a.cfg.Identity, app); err != nil {
				c.progress.Complete, c.progress.Problem = false, err
			}
		}
		c.Name, c.New, c.Mark, c.First = app.Name, !runs, app.Activation, !runs && first[app.Name] != ""
		c.RuleName = window.AppName(a.facts(app.Bundle).team, app.Name)
		c.DependsOn, c.RunningDependsOn = a.facts(app.Bundle).dependsOn, a.facts(running.Bundle).dependsOn
		c.Harmless = runs && t.Bad == running.Key() && t.Good != nil && t.Good.Key() == key
		if !runs && t.Restored {
			c.restored, c.Harmless = t.Good, t.Bad == key // the worker starts the good release in place of a bad one
		}
		// The site has kept the images of its good releases, and one node with a full disk must not hold up an undo.
		c.returns = slices.ContainsFunc(t.Kept(), func(good wire.App) bool { return good.Key() == key })
		c.reverts = c.returns && t.Search == nil && records.KeyOf(t.Good) != key
		undo := app.Activation == wire.ActivateNow && c.returns
		c.Staged = c.progress.Complete || undo
		changes = append(changes, c)
	}
	for _, name := range slices.Sorted(maps.Keys(active)) {
		c := pendingChange{running: active[name].Bundle}
		c.Name, c.Removal, c.Staged, c.Mark = name, true, true, assigned.Removals[name]
		c.RuleName = window.AppName(a.facts(c.running).team, name)
		changes = append(changes, c)
	}
	return changes, nil
}

// bundleFacts is what the activator needs of a bundle.
type bundleFacts struct {
	dependsOn []string
	progress  wire.Progress
	encrypted bool
	upgrades  bool // has a ClusterVersion

	team                 string
	guard, rollbackHooks bool
	grants               []string // of a guard
}

// facts are empty for a bundle that cannot be read, which the worker reports after the activation.
func (a *Activator) facts(bundle wire.Digest) bundleFacts {
	facts, known := a.bundles[bundle]
	if known || bundle == "" {
		return facts
	}
	b, err := a.depot.Bundle(bundle)
	if err != nil {
		return facts
	}
	if a.bundles == nil {
		a.bundles = map[wire.Digest]bundleFacts{}
	}
	guarded, _ := team.Guarded(b.Objects...) // the worker reports bounds that cannot be read
	a.bundles[bundle] = bundleFacts{
		b.DependsOn, b.Progress, secrets.Needed(b),
		slices.ContainsFunc(b.Objects, isClusterVersion),
		b.Team, guarded != nil, len(wire.HooksAt(b.Hooks, wire.PreRollback))+len(wire.HooksAt(b.Hooks, wire.PostRollback)) > 0,
		team.Grants(guarded),
	}
	return a.bundles[bundle]
}

// healthy reports whether the active release of an app works, or the site has no such app.
func (a *Activator) healthy(name string) bool {
	app, has := depot.ByName(a.active)[name]
	st, _ := a.states.Of(name)
	return !has || (health.Serves(st) && st.Bundle == app.Bundle)
}

func (a *Activator) commit(ctx context.Context, incoming *Assignment, assigned, running *wire.Desired, waits map[string]activation.Decision) (err error) {
	if incoming == nil {
		incoming = &Assignment{Desired: assigned}
		if incoming.Env, err = a.depot.AssignedEnvelope(); err != nil {
			return err
		}
	}
	if len(waits) == 0 {
		err = a.depot.Accept(ctx, incoming.Env, assigned)
	} else {
		err = a.depot.AcceptPart(ctx, incoming.Env, assigned, depot.ActivePart(assigned, running, waits))
	}
	if err != nil {
		return err
	}
	a.notify()
	return nil
}

// publish shows the result of a review to the hub.
func (a *Activator) publish(assigned *wire.Desired, waits map[string]wire.AppStatus, site activation.Site) {
	active := depot.ByName(a.active)
	for name, was := range a.waits {
		if _, still := waits[name]; !still && active[name].Bundle == was.Wanted {
			a.cfg.Log.Info("app no longer waits", "app", name, "bundle", was.Wanted.Short())
			if was.Wanted != "" { // the worker may have no state of a new app yet, and the hub would take it for gone
				a.states.SetIfUnknown(wire.AppStatus{Name: name, Wanted: was.Wanted, State: wire.StatePending})
			}
		}
	}
	for name, now := range waits {
		if a.waits[name].Wait.Reason != now.Wait.Reason {
			a.cfg.Log.Info("app waits", "app", name, "reason", now.Wait.Reason, "text", now.Text)
		}
	}
	a.waits = waits
	r := report.Review{Waits: waits}
	if a.cfg.Judge != nil {
		r.Probations = a.cfg.Judge.Statuses()
	}
	if assigned != nil {
		r.Generation = assigned.Generation
	}
	if site.Hold.Active(site.Now) {
		r.Hold = *site.Hold
	}
	a.states.SetReview(r)
}

// withRestored adds the restored release of each app whose assigned one cannot be staged, and of the apps that wait for
// such an app. Otherwise a restored site would run nothing where the old one ran the release before.
func withRestored(active *wire.Desired, changes []pendingChange, waits map[string]activation.Decision) *wire.Desired {
	stuck := slices.ContainsFunc(changes, func(c pendingChange) bool { return c.progress.Problem != nil })
	var added []wire.App
	for _, c := range changes {
		reason := waits[c.Name].Reason
		if c.restored == nil {
			continue
		}
		if (reason == wire.WaitStaging && c.progress.Problem != nil && c.restored.Key() != c.key) || (reason == wire.WaitDependency && stuck) {
			added = append(added, *c.restored)
		}
	}
	if len(added) == 0 {
		return active
	}
	if active != nil {
		added = append(added, active.Apps...)
	}
	return &wire.Desired{Apps: added}
}
