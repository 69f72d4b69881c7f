package worker

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// When a shop stops trading, the judge searches for the cause: it takes changes back, and puts back those that were not
// at fault. While a change is taken back, the release that runs in its place is its stand-in. Since the change may
// return, the worker does nothing irreversible until the judge makes the rollback final, or as a last resort lets it
// run Jobs.

// tentative reports whether the active release, or removal, stands in for a change that may be put back.
func (s *appState) tentative() bool { return s.placement.reason.tentative() }

// putBack reports whether the active release, or removal, has returned after it had been applied in full.
func (s *appState) putBack() bool {
	t := s.trial
	return t != nil && t.Search != nil && t.Search.PutBack && t.Search.Applied && t.Bad == ""
}

// loadTrial brings s.trial up to date for the active release. A settled app causes no request.
func (w *Worker) loadTrial(ctx context.Context, a wire.App, s *appState) (err error) {
	key := a.Key()
	if s.trial == nil || s.tentative() {
		s.trial, err = records.ReadTrial(ctx, w.cfg.KV, a.Name)
	}
	if err == nil && (s.done != key || s.placement.key != key || s.tentative()) {
		err = w.followJudge(ctx, a.Name, &a, s)
	}
	if err == nil {
		s.placement.key = key
	}
	return err
}

// followJudge finds out why a release is active: as assigned, as a stand-in, put back, or as a final rollback. active is
// nil for a removal. s.trial must be the stored record.
func (w *Worker) followJudge(ctx context.Context, app string, active *wire.App, s *appState) error {
	p, err := records.ReadProbation(ctx, w.cfg.KV, app)
	if err != nil {
		return err
	}
	t, key := s.trial, records.KeyOf(active)
	undoes := undoneBy(active, p, t.Search, keyIn(w.depot.Assigned(), app))
	var deleteHooks []wire.Manifest
	if active == nil && reasonFor(key, undoes, t.Search, false) == asLastResort {
		deleteHooks, err = w.deleteHooks(ctx, app)
		if err != nil {
			return err
		}
	}
	was, now := s.placement.reason, reasonFor(key, undoes, t.Search, len(deleteHooks) > 0)
	if now == asAssigned {
		undo, err := probation.IsUndo(ctx, w.cfg.KV, app, key)
		if err != nil {
			return err
		}
		if undo {
			now = asUndo
		}
	}
	// Whether Jobs are left out may have changed, so the same release has to be applied again.
	if now != was && (now.tentative() || was.tentative()) {
		s.done, s.tried, s.placement.redoesJobs = "", "", false
	}
	s.placement.reason, s.placement.undoes, s.placement.suspended = now, undoes, nil
	switch now {
	case asStandIn, asLastResort:
		// A stand-in is not on trial. The stored record is set aside, and a temporary one has the stand-in as the good
		// release. Nothing in that one changes, so it is never written.
		s.placement.suspended, s.trial = t, &records.Trial{Good: active}
		return w.noteTakenBack(ctx, app, key, s)
	case asRollback:
		if key == "" || (records.KeyOf(t.Good) == key && t.Trying == "" && t.Search == nil) {
			return nil
		}
		// The rollback is final. The change may have passed its own trial, but it has stopped the trade.
		t.ReturnTo(active)
	case asPutBack:
		if t.Search.PutBack {
			return nil
		}
		t.Search.PutBack, t.Since = true, time.Now().UTC()
		// The change had failed its own trial, but the shop did not trade without it either. So it gets another trial.
		if t.Bad == key && !t.Search.Traded {
			t.Bad, t.Reason = "", ""
		}
	case asAssigned, asUndo:
		if t.Search == nil {
			return nil
		}
		if t.Search.Out() { // a correction that was pushed during the search
			good, err := w.beforeCorrection(ctx, t)
			if err != nil {
				return err
			}
			t.ReturnTo(good)
		}
		t.Search = nil
	}
	return t.Write(ctx, w.cfg.KV, app, w.epoch)
}

// undoneBy returns the change of which the active release is the rollback, or nil.
//
// The judge writes its record first and activates a release afterwards, and the power may fail in between. The stand-in
// is then still active although the judge's record no longer says why. So the worker's own record keeps it a stand-in,
// until the hub assigns that very release.
func undoneBy(active *wire.App, p *records.Probation, search *records.Search, assignedKey string) *records.Probation {
	key := records.KeyOf(active)
	switch {
	case p.ReturnsTo(key):
		return p
	case search.Out() && search.StandIn == key:
		return &records.Probation{Before: active, Key: search.Suspect, Since: search.Since, Tentative: assignedKey != key}
	}
	return nil
}

// beforeCorrection is for a release that is pushed during a search. It returns the release to roll back to if that one
// fails: the one with which the site has last traded.
func (w *Worker) beforeCorrection(ctx context.Context, t *records.Trial) (*wire.App, error) {
	if t.Search.Passed && !t.Search.Traded {
		return t.Good, nil
	}
	if t.Search.StandIn == "" {
		return nil, nil
	}
	known, err := records.BeforeProbation(ctx, w.cfg.KV)
	candidates := []*wire.App{t.Before, t.Fallback}
	for i := range known {
		candidates = append(candidates, &known[i])
	}
	for _, a := range candidates {
		if records.KeyOf(a) == t.Search.StandIn {
			return a, err
		}
	}
	return t.Good, err
}

func (w *Worker) noteTakenBack(ctx context.Context, app, key string, s *appState) error {
	t, p := s.placement.suspended, s.placement.undoes
	if t.Search.Out() && t.Search.Suspect == p.Key && t.Search.StandIn == key {
		return nil
	}
	inv, revision, err := records.ReadInventory(ctx, w.cfg.KV, app)
	if err != nil {
		return err
	}
	next := records.Search{Suspect: p.Key, StandIn: key, Since: p.Since, Passed: p.Passed, Applied: inv.Want == p.Key, Held: inv.Held}
	switch was := t.Search; {
	case was != nil && was.Suspect == p.Key && was.Applied:
		next.Applied, next.Held = true, was.Held
	case p.Key == "":
		next.Applied = revision == 0 || inv.Removed
	}
	t.Search = &next
	return t.Write(ctx, w.cfg.KV, app, w.epoch)
}

func (w *Worker) trades() bool { return w.Verdict == nil || w.Verdict().State.Trades() }

// noteStandIn records whether the shop works with the stand-in; see noteOutage.
func (w *Worker) noteStandIn(ctx context.Context, app string, v health.Verdict, s *appState) error {
	if s.meter != nil {
		s.meter.Pause()
	}
	t, traded := s.placement.suspended, v.State == wire.StateHealthy && w.trades()
	if t.Search.Traded == traded {
		return nil
	}
	t.Search.Traded = traded
	return t.Write(ctx, w.cfg.KV, app, w.epoch)
}

// noteOutage handles a release that was put back while the shop is closed, and was closed without that release too. Its
// app may be unhealthy only because of the outage, so the deadline restarts and the metric rules pause.
//
// Otherwise the app would roll itself back. That is final, and the release before may be unable to use a migrated
// database. The judge's next search tries that earlier release anyway.
func (w *Worker) noteOutage(key string, s *appState) {
	t := s.trial
	watched := t.Trying == key || t.Watched(key) || t.Fallback != nil
	s.spared = watched && t.Search != nil && t.Search.PutBack && !t.Search.Traded && t.Bad == "" && !w.trades()
	if !s.spared {
		return
	}
	s.clock.Extend(time.Now())
	if s.meter != nil {
		s.meter.Pause()
	}
}

// keepsData reports whether allowDelete is void, because a search has moved the release. The permission was for the
// data that the release found when it first came, not for what the shop has written since.
func (s *appState) keepsData() bool { return s.tentative() || s.putBack() }

// searchGuards returns the guards of a release that a search has moved, and leaves those of others alone.
func (s *appState) searchGuards(guards wire.Guards) wire.Guards {
	if !s.keepsData() {
		return guards
	}
	// The claims of a StatefulSet have their own guard.
	guards.AllowDelete = slices.DeleteFunc(slices.Clone(guards.AllowDelete), func(entry string) bool {
		return !strings.HasPrefix(entry, "StatefulSet")
	})
	if s.putBack() && !s.trial.Search.Held {
		guards.MaxDeletePercent = 100
	}
	return guards
}
