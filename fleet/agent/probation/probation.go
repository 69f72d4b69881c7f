// Package probation decides what a site rolls back. The worker reports what it finds, and applies what is decided here.
// DESIGN.md describes the records.
//
// A Trial decides on one app's release, by its health, its hooks and its metric rules. The Judge decides on pushes, by
// the site's verdict: a site that stops trading returns to the state that last traded, and finds the guilty push by
// putting the others back while it sells.
//
// The activator announces each change here before it activates the change, and makes active what Assess returns. So a
// rollback is the activation of earlier releases, which covers new and removed apps too, and needs no hub. The type
// state decides; Judge feeds it and stores it.
package probation

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/blame"
)

// Config is what a Judge needs.
type Config struct {
	KV       records.KV
	Epoch    uint64
	Times    blame.Times   // until the first Observation
	Uptime   time.Duration // of the machine
	Facts    func(app string, removal bool) App
	Restarts Restarts // may be nil
	Log      *slog.Logger
	// Failed is called with the changes that are about to be taken back. It may be nil.
	Failed func(ctx context.Context, changes []records.Probation)
}

// Judge keeps the suspects during one leader's term.
type Judge struct {
	cfg Config

	mu        sync.Mutex
	site      timeline
	steppedAt time.Time
	changedAt time.Time      // when the judge last saw a release activated, or else the start of the term
	apps      map[string]App // as Assess last saw them
	store     *store
	loaded    bool // store agrees with the datastore
}

// Change is an app that is about to be changed, added (Before is nil) or removed (After is nil).
type Change struct {
	App           string
	Before, After *wire.App
	Progress      wire.Progress
	// Push is the same for the changes of one push.
	Push string
	// Costly changes are upgrades, or run hooks when they are taken back.
	Costly bool
	// Guard is set for a team's bounds. Taking those back may give the team what the platform has revoked.
	Guard bool
	// Returns is set if After is a release that the site ran before Before.
	Returns bool
	// Undo is set if the hub says that a person has undone Before.
	Undo bool
}

// New returns a judge that has seen no verdict.
func New(cfg Config) *Judge {
	return &Judge{cfg: cfg, site: newTimeline(cfg.Times, cfg.Uptime, time.Now()), changedAt: time.Now(), store: &store{}}
}

// Observe takes the site's state, and reports whether Assess has something to decide.
func (j *Judge) Observe(o Observation) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	// A bad push may be what keeps the pods unready, and waiting for them would then take the whole Times.Recovery.
	suspicious := func(p *suspect) bool { return (j.store.fresh(p) || j.store.newUpgrade(p)) && !p.Fix }
	o.Ready = o.Ready || (o.Started && slices.ContainsFunc(j.store.those(running, takenBack), suspicious))
	j.site.observe(o, time.Now())
	return len(j.store.those(running, takenBack, unproven)) > 0
}

// update applies an event to the state, and stores the result.
func (j *Judge) update(ctx context.Context, event func(*store)) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.loaded {
		s, err := load(ctx, j.cfg.KV, j.cfg.Epoch)
		if err != nil {
			return err
		}
		j.store, j.steppedAt = s, j.site.at
	}
	event(j.store)
	j.announce(ctx)
	err := j.store.save(ctx)
	j.loaded = err == nil // a write that failed may have arrived all the same
	return err
}

// announce logs the decisions that are about to be stored, and has the logs of the pods kept that are about to go.
func (j *Judge) announce(ctx context.Context) {
	var leaving []records.Probation
	for app, last := range j.store.latest() {
		was, now := j.store.probations[app], j.store.probation(last)
		switch {
		case now.Tentative && !was.Tentative:
			j.cfg.Log.Warn("release is taken back to see whether the site reopens", "app", app, "reason", now.Failure)
		case now.Failure == "" && was.Tentative:
			j.cfg.Log.Info("release is put back", "app", app)
		case now.Failure != "" && !now.Tentative && (was.Failure == "" || was.Tentative):
			j.cfg.Log.Warn("release has stopped the trade", "app", app, "rollback", now.RolledBack(), "reason", now.Failure)
		}
		kept := j.store.heldInVain(last)
		if (was.App != "" && was.Failure == "" && now.Failure != "") || (kept && !last.logged) {
			leaving = append(leaving, now)
		}
		last.logged = kept
	}
	if len(leaving) > 0 && j.cfg.Failed != nil {
		j.cfg.Failed(ctx, leaving)
	}
}

// Begin announces changes before they are activated.
func (j *Judge) Begin(ctx context.Context, changes []Change) error {
	return j.update(ctx, func(s *store) {
		v := j.site.view(j.site.at)
		if len(s.those(running, takenBack, unproven)) == 0 { // no steps were taken meanwhile
			j.steppedAt = j.site.at
		}
		judged := s.judges(v)
		if slices.ContainsFunc(changes, func(c Change) bool { return c.Progress.IgnoreVerdict }) {
			s.planDowntime()
			judged = false
		}
		var apps []string
		j.changedAt = time.Now()
		for _, c := range changes {
			next := &change{
				App: c.App, From: s.keep(c.Before), To: s.keep(c.After), Bundle: bundleOf(c.After), Progress: c.Progress,
				Since: time.Now().UTC().Truncate(time.Second), Costly: c.Costly, Guard: c.Guard, Undo: c.Undo,
			}
			s.noteUndo(next, c.Returns)
			if !judged {
				s.retry(c.App)
				s.drop(s.chain(c.App)...)
				continue
			}
			apps = append(apps, c.App)
			s.begin(next, c.Push, v)
		}
		if len(apps) == 0 || j.cfg.Restarts == nil {
			return
		}
		err := j.cfg.Restarts.Before(ctx, apps)
		if err != nil { // the change may be the fix for that
			j.cfg.Log.Warn("cannot tell which pods could start again before the release", "err", err)
		}
	})
}

// Assess decides on the suspects. It returns the releases that have to replace active ones, by app; nil stands for an
// app that has to go.
func (j *Judge) Assess(ctx context.Context, active, assigned map[string]wire.App) (map[string]*wire.App, error) {
	moves := map[string]*wire.App{}
	err := j.update(ctx, func(s *store) {
		v := j.site.view(j.steppedAt)
		j.steppedAt, v.apps = j.site.at, map[string]App{}
		activeKeys := s.keysIn(active, false)
		s.follow(activeKeys, s.keysIn(assigned, true))
		latest := s.latest()
		for app, key := range s.targets() {
			v.apps[app] = latest[app].recall(j.cfg.Facts(app, activeKeys[app] == ""), activeKeys[app], key)
		}
		j.apps = v.apps
		s.step(v)
		j.checkRestarts(ctx, v)
		for app, key := range s.targets() {
			switch {
			case key == activeKeys[app]:
			case key != "" && s.releases[key] == nil: // its record is damaged, and nil would remove the app
				s.drop(s.chain(app)...)
			default:
				moves[app], j.changedAt = s.releases[key], time.Now()
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return moves, nil
}

// keysIn returns the keys that the suspects' apps have in a document. It keeps the releases that an adopted record
// lacks, and with resealed also those whose secrets differ, as after a rekey.
func (s *store) keysIn(document map[string]wire.App, resealed bool) map[string]string {
	keys := map[string]string{}
	for app := range s.latest() {
		release, has := document[app]
		if !has {
			continue
		}
		keys[app] = release.Key()
		if s.releases[keys[app]] == nil || (resealed && len(release.Secrets) > 0) {
			s.keep(&release)
		}
	}
	return keys
}

func (j *Judge) checkRestarts(ctx context.Context, v view) {
	for _, c := range j.store.due(v) {
		broken, err := "", error(nil)
		if j.cfg.Restarts != nil {
			broken, err = j.cfg.Restarts.Broken(ctx, c.App)
		}
		if err != nil {
			j.cfg.Log.Debug("cannot tell yet whether pods could start again", "app", c.App, "err", err)
			return
		}
		j.store.checked(c, broken)
		if broken != "" { // the others are checked without this change
			return
		}
	}
}

// Retry ends each failure for which the hub has sent a correction: a change of any app of the failed suspect. The site
// cannot tell which of those apps was at fault, so the others are tried again too, unless the hub has withdrawn them.
func (j *Judge) Retry(ctx context.Context, corrected func(app, failedKey string) bool) error {
	return j.update(ctx, func(s *store) {
		for _, p := range s.those(failed) {
			if s.has(p, func(c *change) bool { return corrected(c.App, c.To) }) {
				s.drop(s.changesOf(p)...)
			}
		}
	})
}

// TryAgain ends the rollback of an app, and of those that came with it, because a person has asked for that.
func (j *Judge) TryAgain(ctx context.Context, app string) error {
	return j.update(ctx, func(s *store) { s.retry(app) })
}

// Restore records that the site of a backup had rolled back a change from before to after. Either may be nil.
func (j *Judge) Restore(ctx context.Context, app string, before, after *wire.App, failure string) error {
	return j.update(ctx, func(s *store) {
		s.adopt(records.Probation{
			App: app, Before: before, Key: records.KeyOf(after), Bundle: bundleOf(after), Group: "restored", Failure: failure,
			Since: time.Now().UTC().Truncate(time.Second),
		})
	})
}

func bundleOf(release *wire.App) wire.Digest {
	if release == nil {
		return ""
	}
	return release.Bundle
}
