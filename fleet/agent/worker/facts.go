package worker

import (
	"context"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/settings"
)

// appFacts is the result of an app's last reconcile. Worker.mu guards it.
type appFacts struct {
	key        string // of the release that was active then; empty for a removal
	phase      probation.Phase
	interrupts bool
	starts     []health.Start // of an app that is Starting
}

// Facts tells the judge about an app's active release, or its removal, from memory. A release that the worker has not
// reconciled yet is Starting.
func (w *Worker) Facts(app string, removal bool) probation.App {
	active := w.depot.Current()
	key := keyIn(active, app)
	w.mu.Lock()
	defer w.mu.Unlock()
	facts := probation.App{Phase: probation.Starting, Role: w.roles.of(app, depot.ByName(active)), Upgrades: w.roles.latest[app].upgrades}
	switch last, known := w.facts[app]; {
	case removal != (key == ""): // the judge asks about a change that is not active yet
	case known && last.key == key:
		facts.Phase, facts.Interrupts, facts.Starts = last.phase, last.interrupts, w.withAwaited(last.starts)
	case removal && w.apps[app] == nil && w.hasBegun():
		facts.Phase = probation.Started
	}
	return facts
}

func (w *Worker) hasBegun() bool {
	select {
	case <-w.begun:
		return true
	default:
		return false
	}
}

// keyIn returns the key of an app's release in d, which may be nil, or "".
func keyIn(d *wire.Desired, app string) string {
	if a, has := depot.ByName(d)[app]; has {
		return a.Key()
	}
	return ""
}

// resetFacts forgets the facts of another release, before the reconcile of this one changes the cluster.
func (w *Worker) resetFacts(ctx context.Context, want *wire.Desired, app, key string) {
	w.mu.Lock()
	last, known := w.facts[app]
	changed := !known || last.key != key
	if changed {
		w.facts[app] = appFacts{key: key, phase: probation.Starting}
	}
	w.mu.Unlock()
	if !changed || w.Verdict == nil {
		return
	}
	w.readChecks(ctx)
	if key == "" {
		return
	}
	a := depot.ByName(want)[app]
	b, err := w.depot.Bundle(a.Bundle)
	if err != nil {
		return // the reconcile reports that
	}
	p := profileOf(b, a.Variables)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.roles.note(app, p)
}

// publishFacts ends the reconcile of the release with this key.
func (w *Worker) publishFacts(ctx context.Context, app, key string, s *appState) {
	if w.Verdict != nil && slices.ContainsFunc(s.objects, func(r cluster.Ref) bool { return r.Kind == settings.Kind }) {
		w.readChecks(ctx)
	}
	w.states.SetTentative(app, s.tentative())
	st, known := w.states.Of(app)
	phase := s.phase(key, st, !known || st.Kept())
	// While deletions are deferred, the change has not had its full effect. It is not Started then, and not Starting
	// either, which would excuse an outage.
	if s.teardown.waits != "" && (key == "" || phase == probation.Started) {
		phase = probation.Blocked
	}
	facts := appFacts{key: key, phase: phase, interrupts: phase == probation.Starting && key == ""}
	if phase == probation.Starting && key != "" {
		facts.starts = s.startup.all()
		facts.interrupts = slices.ContainsFunc(facts.starts, func(s health.Start) bool { return s.Interrupts })
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.awaited.Note(w.facts[app].starts, time.Now()) // they may have been on their way until now
	w.facts[app] = facts
}

func (s *appState) phase(key string, st wire.AppStatus, absent bool) probation.Phase {
	switch {
	case s.wasStopped, st.State == wire.StateWaiting, st.State == wire.StateFailed, st.Wait.Reason != "":
		return probation.Blocked
	case key == "" && absent:
		return probation.Started
	case key == "", absent, s.trial == nil, st.State == wire.StatePending:
		return probation.Starting
	case s.trial.Bad == key && st.State == wire.StateRolledBack:
		return probation.Withdrawn
	case s.trial.Bad == key, !s.startup.done && s.startup.crashed:
		return probation.Blocked
	case s.done == key && (s.startup.done || st.State != wire.StateProgressing):
		return probation.Started
	case s.startup.stalled:
		return probation.Blocked
	}
	return probation.Starting
}

// readChecks reads the trade checks from the SiteSettings. If that fails, the last ones stay.
func (w *Worker) readChecks(ctx context.Context) {
	var trade settings.Trade
	live, err := w.c.Get(ctx, schema.GroupVersionKind{Group: "atoll.dev", Version: "v1", Kind: settings.Kind}, "", settings.Name)
	if err == nil && live != nil {
		content, _, _ := unstructured.NestedMap(live.Object, "spec", "trade")
		err = runtime.DefaultUnstructuredConverter.FromUnstructured(content, &trade)
	}
	if err != nil {
		w.log.Debug("trade checks not read", "err", err)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.roles.checks = trade.Checks
}
