package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
)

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
		status.State, status.Text, status.Facts = wire.StateFailed, message.Shorten(err), wire.AppFacts{}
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
	if text, err := w.startRestored(ctx, want, a, s, st); text != "" || err != nil {
		st.State, st.Text = wire.StateProgressing, text
		return st, w.cfg.Pace.Health, err
	}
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
	if err != nil && ctx.Err() == nil {
		if rejected, failure := w.submit(ctx, a, probation.NotApplied, message.Shorten(err), s, &st); rejected || failure != nil {
			return st, 0, failure
		}
	}
	switch {
	case blocked:
		st.State, st.Text = wire.StateProgressing, message.Shorten(err)
		if back {
			s.showRollback(&st, wire.StateProgressing, st.Text)
		}
		return st, w.cfg.Pace.Health, nil
	case err != nil:
		return st, 0, err
	}
	st.Bundle, st.Objects = run.Bundle, len(s.objects)
	if _, err := w.submit(ctx, a, probation.Applied, "", s, &st); err != nil {
		return st, 0, err
	}
	v, err := w.finishHooks(ctx, w.assess(ctx, key, s), s)
	if err == nil && !back {
		err = w.endRestore(ctx, a.Name, s)
	}
	if err != nil {
		return st, 0, err
	}
	v.Text = s.succession.explain(v.Text)
	if s.held && !back && s.startup.meets(health.Unschedulable) { // what the guard keeps may be in the way
		v.Text = message.Join(v.Text, "the old objects still run, because the release "+s.note)
	}
	st.State, st.Text = v.State, v.Text
	if err := w.notePostponed(ctx, key, s, &st); err != nil {
		return st, 0, err
	}
	switch {
	case back:
		problem := ""
		if v.State == wire.StateDegraded {
			problem = v.Text
		}
		s.showRollback(&st, v.State, problem)
		st.Text = withKept(st.Text, message.Join(append([]string{s.note}, s.remarks...)...))
	case s.held && v.State == wire.StateHealthy:
		st.State, st.Text = wire.StateHeld, s.note
	case v.State == wire.StateHealthy:
		st.Text, st.Facts.Deferring = s.remark(), s.teardown.waits != ""
	case v.State == wire.StateDegraded && s.placement.reason == asUndo && s.trial.Trying == key:
		st.Text = message.Join(st.Text, undoStands)
	}
	st.Text = message.Join(st.Text, s.repairs.report())
	// The log is useful even if no rollback follows.
	if !back && v.State == wire.StateDegraded && s.said != wire.StateDegraded {
		w.keepLog(ctx, a, s)
	}
	switch {
	case back:
	case v.State == wire.StateHealthy:
		_, err = w.submit(ctx, a, probation.Healthy, "", s, &st)
		if len(s.inUse)+len(s.succession.routes) > 0 { // a full apply prunes
			s.verified = time.Time{}
			w.queue.Add(a.Name)
		}
	case v.State == wire.StateDegraded:
		if rejected, err := w.submit(ctx, a, probation.Unhealthy, v.Text, s, &st); rejected || err != nil {
			return st, 0, err
		}
	}
	again = w.cfg.Pace.Probe
	if v.State != wire.StateHealthy {
		w.replaceStuckPods(ctx, a.Name, s)
		w.endBackoffs(ctx, a.Name, s)
		again = w.cfg.Pace.Health
	}
	switch {
	case err != nil:
	case s.tentative():
		// When the judge makes a tentative rollback final, the active release stays the same and nothing wakes the
		// worker. So the app is polled.
		again, err = w.cfg.Pace.Health, w.noteStandIn(ctx, a.Name, v, s)
	case v.State == wire.StateHealthy:
		again, err = w.measure(ctx, run, back, s, &st)
	}
	return st, again, err
}

// assess returns the health of the applied release. key is that of the wanted release.
func (w *Worker) assess(ctx context.Context, key string, s *appState) health.Verdict {
	t, c := s.trialOf(key), s.c.Cached()
	f := health.Check(ctx, c, s.objects, s.rules, t.Deadline)
	scaled := health.ScaledToZero(ctx, c, s.objects, s.sources)
	s.scaledDown.Store(len(scaled) > 0)
	// A workload that is scaled to zero makes others fail, so it is named first.
	f.Objects = append(scaled, f.Objects...)
	if t.Undecided() {
		readers, rolled := w.readersHealth(ctx, s)
		f.Objects, f.Starting = append(f.Objects, readers...), append(f.Starting, rolled...)
	}
	w.noteStartup(ctx, c.Site(), f.Starting, s)
	if t.Undecided() && s.startup.done && len(f.Starting) == 0 && !s.spared {
		// A Service without pods may have no address either, and the cause goes first.
		f.Objects = slices.Insert(f.Objects, 0, w.servicesHealth(ctx, s))
	} else {
		s.startup.cutOffAt = time.Time{}
	}
	now := time.Now()
	s.clock.NoteWaits(f.Pulls, s.progress.Deadline == 0 && len(f.Starting) > 0 && w.recovers(), now)
	// While an upgrade or a migration waits for a window, the clocks restart, so that the app has its whole deadline afterwards.
	if s.postponed = health.Postponed(ctx, s.c, s.objects); s.postponed {
		s.clock.Restart(now)
	}
	var transition time.Time
	if w.NodeTransition != nil {
		transition = w.NodeTransition()
	}
	v := s.excuse(f.Verdict(t.Deadline, func(limit time.Duration) bool { return !s.spared && t.Late(limit, transition, now) }))
	if t.Undecided() {
		v = t.Steady(v, s.runs(), w.cfg.Pace.Steady, now)
	}
	return v
}

// bring applies the release run: in full if it is new or due for verification, else only the objects that have drifted.
// a is the wanted release, and back means that run is an earlier one. If another app has to be healthy first, bring
// applies nothing and returns that app in waits.
func (w *Worker) bring(ctx context.Context, want *wire.Desired, a, run wire.App, back bool, s *appState, st wire.AppStatus) (waits string, err error) {
	key := run.Key()
	moved := s.done == key && w.pruningMoved(ctx, a.Name, s)
	switches := s.done == key && len(s.succession.routes) > 0 && w.allHealthy(ctx, s.succession.successors)
	if s.stale.Swap(false) || moved || switches || w.guardOutdated(ctx, s) {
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
	var on string
	if !back && s.placement.reason == asPutBack {
		on = w.rejectedDependency(b)
	}
	if on == "" && ((!back && s.placement.undoes == nil && !s.putBack()) || restored) {
		on = w.waitsFor(want, b, restored)
	}
	if on != "" && s.done != key {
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
			s.tried, s.clock.TriedAt, s.clock.WellAt = key, time.Now(), time.Time{}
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
	case back && s.trial.Bad == a.Key(), s.placement.undoes != nil && s.placement.undoes.Key != "":
		why = records.ToRollBack
	case back:
		why = records.ToMaintain
	}
	return "", w.applyAll(ctx, run, b, key, why, s)
}
