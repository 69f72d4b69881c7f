package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	ssautils "github.com/fluxcd/pkg/ssa/utils"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/fleet/secrets"
)

// applyRelease takes a release as far as it can go now: its namespace, its pre hooks, then its objects. Its post hooks are left
// in s.run for finishHooks.
func (w *Worker) applyRelease(ctx context.Context, in *releases.Input, why records.Purpose, s *appState) error {
	name, b := in.App.Name, in.Bundle
	s.run, s.past = nil, nil
	l, err := records.ReadLifecycle(ctx, w.cfg.KV, name)
	if err != nil {
		return err
	}
	if !l.Exists() && len(b.Hooks) == 0 && b.Chart == nil && (b.Namespace == nil || len(b.Namespace.Labels) == 0) {
		rel, err := releases.Of(s.c, in, b.Objects, nil, in.Hidden)
		if err == nil {
			err = apply.Namespace(ctx, w.c, name, b.Namespace, "")
		}
		if err != nil {
			return err
		}
		return w.applyObjects(ctx, in, rel, s)
	}
	rel, err := w.beginAction(ctx, in, l, why, s)
	if err != nil {
		return err
	}
	if s.past, err = w.pastOf(ctx, l, in, rel); err != nil {
		return err
	}
	if why == records.ToMaintain {
		return w.applyObjects(ctx, in, rel, s)
	}
	r := &hookRun{l, name, s.past.withUpgradeHooks(l.Action, rel.Hooks), s.searchGuards(b.Guards), s.c}
	if l.Recalled {
		r.hooks = passiveHooks(r.hooks)
	}
	if err := w.labelNamespace(ctx, r, b.Namespace); err != nil {
		return err
	}
	if err := w.restoreHookObjects(ctx, r); err != nil {
		return err
	}
	if r.Phase == records.PhasePre {
		if err := w.preHooks(ctx, r, rel, s); err != nil {
			return err
		}
	}
	if _, err := w.rollHookReaders(ctx, r, s); err != nil {
		return err
	}
	if err := w.applyObjects(ctx, in, rel, s); err != nil {
		return err
	}
	// A release that a search has put back is already past PhaseObjects, and only Applied has to change.
	if r.Phase == records.PhaseObjects || r.Applied != r.Key {
		if r.Phase == records.PhaseObjects {
			r.Advance()
		}
		r.Applied = r.Key
		if err := r.Write(ctx, w.cfg.KV, name, w.epoch); err != nil {
			return err
		}
	}
	s.run = r
	return nil
}

// beginAction records a new action if the release needs one, and returns the release as this site applies it.
func (w *Worker) beginAction(ctx context.Context, in *releases.Input, l *records.Lifecycle, why records.Purpose, s *appState) (*releases.Release, error) {
	inv, revision, err := records.ReadInventory(ctx, w.cfg.KV, in.App.Name)
	if err != nil {
		return nil, err
	}
	if inv.Epoch > w.epoch {
		return nil, records.ErrDeposed
	}
	// A search had removed the app tentatively. That mark goes before the hooks create objects again.
	if inv.Suspended {
		inv.Suspended, inv.Epoch = false, w.epoch
		revision, err = records.WriteInventory(ctx, w.cfg.KV, inv, revision)
		if err != nil {
			return nil, err
		}
	}
	next := l.ActionFor(in.Key, why, inv)
	if l.Recalled && why != records.ToMaintain && (next != "" || s.placement.reason != asStandIn) {
		next = l.OwedAction()
	}
	if next == "" {
		if why != records.ToMaintain && l.Tentative != s.tentative() {
			l.Tentative = s.tentative()
			if err := l.Write(ctx, w.cfg.KV, in.App.Name, w.epoch); err != nil {
				return nil, err
			}
		}
		return releases.Load(ctx, s.c, in, l)
	}
	rel, err := w.startAction(ctx, in, l, next, s)
	if err != nil {
		return nil, err
	}
	// The next leader finds apps by their inventories. A new app gets one before its first hook runs, or nobody would
	// delete the hook's objects.
	if revision == 0 || inv.Removed {
		inv.PassTo(in.Bundle.Team)
		inv.Guards, inv.Epoch = in.Bundle.Guards, w.epoch
		if _, err := records.WriteInventory(ctx, w.cfg.KV, inv, revision); err != nil {
			return nil, err
		}
	}
	if err := l.Write(ctx, w.cfg.KV, in.App.Name, w.epoch); err != nil {
		return nil, err
	}
	// A search may yet return to any of the stored releases, so none is dropped.
	if s.tentative() || s.trial.Search != nil {
		return rel, nil
	}
	keep := []string{in.Key, l.Applied}
	suspects, err := records.BeforeProbation(ctx, w.cfg.KV)
	if err != nil {
		return nil, err
	}
	for _, a := range append(suspects, s.trial.Kept()...) {
		keep = append(keep, a.Key())
	}
	return rel, releases.Drop(ctx, w.c, in.App.Name, keep)
}

// startAction moves l on to the release, in memory. A chart can render differently today than when it ran, so a release
// that returns is loaded as it was stored, and only a new one is rendered.
func (w *Worker) startAction(ctx context.Context, in *releases.Input, l *records.Lifecycle, next records.Action, s *appState) (rel *releases.Release, err error) {
	if next == records.ActionInstall && !l.Exists() {
		next, err = firstAction(ctx, s.c, in)
	}
	if err == nil {
		err = w.endRunningHook(ctx, in.App.Name, l, s)
	}
	if err != nil {
		return nil, err
	}
	returns := next == records.ActionRollback
	switch {
	case s.placement.reason == asStandIn && !returns:
		l.Recall(in.Key, next, time.Now())
	case l.TakenBack(in.Key):
		l.PutBack(in.Key, time.Now())
		returns = true
	default:
		l.Begin(in.Key, next, time.Now())
	}
	l.Deadline, l.Tentative = in.Bundle.Progress.Deadline, s.tentative()
	if returns {
		return releases.Load(ctx, s.c, in, l)
	}
	return releases.Make(ctx, s.c, in, l)
}

// endRunningHook deals with a hook that is still running when another action begins. A migration must not be cut off
// because somebody pushed again, so the new action waits, with a *hookError. A hook that has a problem, or is past its
// deadline, is deleted.
func (w *Worker) endRunningHook(ctx context.Context, app string, l *records.Lifecycle, s *appState) error {
	if l.Running == nil {
		return nil
	}
	live, err := w.c.Get(ctx, l.Running.GVK(), l.Running.Namespace, l.Running.Name)
	if err != nil || !isOf(app, live) {
		return err
	}
	v := hookState(ctx, w.c, live)
	if v.State != wire.StateProgressing {
		return nil
	}
	spent := s.hookClock.spent(fmt.Sprint(l.RunID(), l.Next), false, time.Now())
	if v.running && spent <= health.Deadline(wire.Progress{Deadline: l.Deadline}) {
		return &hookError{text: fmt.Sprintf("waits for the previous release: %s hook %s", l.Event(), v.Text)}
	}
	return deleteObject(ctx, w.c, live)
}

// isOf reports whether an object exists and belongs to an app. A hook is recorded before it is created, and its name
// may turn out to be taken, so the record alone does not prove that.
func isOf(app string, live *unstructured.Unstructured) bool {
	return live != nil && live.GetLabels()[takeover.LabelApp] == app
}

func (w *Worker) preHooks(ctx context.Context, r *hookRun, rel *releases.Release, s *appState) error {
	hooks := wire.HooksAt(r.hooks, r.Event())
	if r.Action == records.ActionInstall && r.Next == 0 && len(hooks) > 0 { // Helm installs crds/ before the first hook
		definitions := slices.DeleteFunc(rel.Unstructured(), func(o *unstructured.Unstructured) bool { return !ssautils.IsClusterDefinition(o) })
		if _, err := apply.Objects(ctx, r.c, definitions, apply.Policy{Guards: r.guards}); err != nil {
			return err
		}
	}
	if r.Action == records.ActionRollback && r.Next == 0 {
		if err := w.restoreHookConfigs(ctx, r); err != nil {
			return err
		}
	}
	if err := w.runPhase(ctx, r, s); err != nil {
		return err
	}
	if len(hooks) == 0 || s.trial.Trying != r.Key {
		return nil
	}
	// The pre hooks may have used much of the trial's time. The deadline restarts, so that the objects get all of it.
	s.clock.TriedAt, s.trial.Since = time.Now(), time.Now().UTC()
	return s.trial.Write(ctx, w.cfg.KV, r.app, w.epoch)
}

// finishHooks runs the post hooks of the applied release, and adds their state to the app's. They start once the app is
// healthy. Some charts become healthy only through their hook, so they also start once pods are stuck without them, or
// after a third of the deadline.
func (w *Worker) finishHooks(ctx context.Context, v health.Verdict, s *appState) (health.Verdict, error) {
	r := s.run
	if r == nil {
		return v, nil
	}
	if r.Phase == records.PhasePost {
		begun := r.Running != nil || r.Next > 0 || r.Failure != "" || len(wire.HooksAt(r.hooks, r.Event())) == 0
		if !begun && v.State != wire.StateHealthy && !w.needsHook(s) && s.clock.SinceApply(time.Now()) < health.Deadline(s.progress)/3 {
			w.noteHook(ctx, nil, s)
			return v, nil
		}
		err := w.runPhase(ctx, r, s)
		if hook, ok := errors.AsType[*hookError](err); ok {
			w.noteHook(ctx, r.Running, s)
			state := wire.StateProgressing
			if hook.failed {
				state = wire.StateDegraded
			}
			return v.Worse(health.Verdict{State: state, Text: secrets.Redact(hook.text, s.hidden)}), nil
		}
		changed := false
		if err == nil {
			changed, err = w.rollHookReaders(ctx, r, s)
		}
		if err != nil {
			s.done = "" // forces a full apply, which reads the record again
			return v, err
		}
		if changed { // v describes the pods from before the restart
			v = v.Worse(health.Verdict{State: wire.StateProgressing, Text: "a hook has changed a ConfigMap or Secret, whose readers restart"})
		}
	}
	if r.Action == records.ActionRollback && r.Failure != "" {
		s.remarks = append(s.remarks, secrets.Redact(r.Failure, s.hidden))
	}
	s.run = nil
	// A search may put the change back. Its finished Jobs may be the only sign that its hooks have run, so they stay.
	if s.tentative() {
		return v, nil
	}
	return v, w.dropStaleJobs(ctx, r)
}

// dropStaleJobs deletes the Jobs and Pods of hooks that the chart no longer has, which pile up when a name holds a version.
func (w *Worker) dropStaleJobs(ctx context.Context, r *hookRun) error {
	current := (&releases.Release{Hooks: r.hooks}).HookRefs(w.c)
	var kept []cluster.Ref
	for _, created := range r.Created {
		if !runsToEnd(created.Object()) || slices.ContainsFunc(current, created.Is) {
			kept = append(kept, created)
			continue
		}
		live, err := w.c.Get(ctx, created.GVK(), created.Namespace, created.Name)
		if err == nil && isOf(r.app, live) {
			err = deleteHook(ctx, w.c, live, r.guards)
		}
		if err != nil {
			return err
		}
	}
	if len(kept) == len(r.Created) {
		return nil
	}
	r.Created = kept
	return r.Write(ctx, w.cfg.KV, r.app, w.epoch)
}

// stoppedByHook returns the status of an app whose pre hook is running or has failed.
func (w *Worker) stoppedByHook(ctx context.Context, a wire.App, err error, hook *hookError, s *appState, st wire.AppStatus) (wire.AppStatus, time.Duration, error) {
	if hook.failed {
		if back, failure := w.submit(ctx, a, probation.HookFailed, message.Shorten(err), s, &st); back || failure != nil {
			return st, 0, failure
		}
		return st, 0, err
	}
	s.startup.hook = &health.Start{Data: true, Interrupts: true}
	st.State, st.Text = wire.StateProgressing, message.Shorten(err)
	if s.trial.Bad == a.Key() {
		s.showRollback(&st, wire.StateProgressing, st.Text)
	}
	return st, w.cfg.Pace.Health, nil
}

// firstAction is an upgrade for an app whose workloads already run in an adopted cluster. Its install hooks, which may
// seed a database, have run before.
func firstAction(ctx context.Context, c *cluster.Cluster, in *releases.Input) (records.Action, error) {
	if !c.Adopted {
		return records.ActionInstall, nil
	}
	values, err := wire.Resolve(in.Bundle.Variables, in.App.Variables)
	if err != nil {
		return "", err
	}
	for _, object := range in.Bundle.Objects {
		o := &unstructured.Unstructured{Object: object}
		if !cluster.RefOf(o).Rolls() {
			continue
		}
		o = cluster.RefOf(o).Object() // Fill changes its argument, and the bundle is filled later
		if _, err := wire.Fill(o.Object, values); err != nil {
			return "", err
		}
		c.Place([]*unstructured.Unstructured{o})
		if live, err := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName()); err != nil || live != nil {
			return records.ActionUpgrade, err
		}
	}
	return records.ActionInstall, nil
}

// labelNamespace applies an app's namespace and records where its labels are, to take them away when a release drops them.
func (w *Worker) labelNamespace(ctx context.Context, r *hookRun, wanted *wire.Namespace) error {
	if err := apply.Namespace(ctx, w.c, r.app, wanted, r.Labelled); err != nil {
		return err
	}
	labelled := ""
	if wanted != nil && len(wanted.Labels) > 0 {
		labelled = wanted.Name
	}
	if r.Labelled == labelled {
		return nil
	}
	r.Labelled = labelled
	return r.Write(ctx, w.cfg.KV, r.app, w.epoch)
}
