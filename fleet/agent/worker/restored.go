package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// A restore installs apps in a cluster that has never had them, on data that has. DESIGN.md has the rules.

// startRestored runs the backup's release until it has settled, so that the wanted release a comes as an upgrade: its
// migrations then find the app's database running. It returns the app's status text for as long as a has to wait.
func (w *Worker) startRestored(ctx context.Context, want *wire.Desired, a wire.App, s *appState, st wire.AppStatus) (text string, err error) {
	if due, err := w.restoredGoesFirst(ctx, a, s); err != nil || !due {
		return "", err
	}
	good := *s.trial.Good
	waits, err := w.bring(ctx, want, a, good, true, s, st)
	if waits != "" {
		return "", nil // the wanted release waits too, or does not need that app
	}
	var v health.Verdict
	if err == nil {
		v, err = w.finishHooks(ctx, w.assess(ctx, good.Key(), s), s)
	}
	hook, byHook := errors.AsType[*hookError](err)
	switch {
	case errors.Is(err, records.ErrDeposed), errors.Is(err, records.ErrOvertaken), ctx.Err() != nil:
		return "", cmp.Or(ctx.Err(), err)
	case err == nil && v.State == wire.StateProgressing:
		text = v.Text
	case err == nil, byHook && hook.failed: // the wanted release may be the cure for one that fails
	case byHook:
		text = message.Shorten(err)
	default:
		s.restoredFails = cmp.Or(s.restoredFails, time.Now())
		if time.Since(s.restoredFails) < health.Deadline(s.progress) {
			text = message.Shorten(err)
		}
	}
	if text == "" {
		return "", nil
	}
	return message.Join("starts at the backup's release, and is then upgraded", text), nil
}

// restoredGoesFirst is false once the trial of the wanted release has begun, and for a release that runs no Job or hook.
func (w *Worker) restoredGoesFirst(ctx context.Context, a wire.App, s *appState) (bool, error) {
	if !s.trial.Restored || !s.trial.Open(a.Key()) || s.tentative() {
		return false, nil
	}
	l, err := records.ReadLifecycle(ctx, w.cfg.KV, a.Name)
	if err != nil {
		return false, err
	}
	r := l.Restored
	if r == nil || r.Healthy != s.trial.Good.Key() || (r.Key == a.Key() && r.Applied) {
		return false, nil
	}
	b, err := w.depot.Bundle(a.Bundle)
	if err != nil {
		return false, err
	}
	isJob := func(o wire.Manifest) bool { return cluster.IsJob(&unstructured.Unstructured{Object: o}) }
	return b.Chart != nil || len(b.Hooks) > 0 || slices.ContainsFunc(b.Objects, isJob), nil
}

// pastOf returns what a restore has brought back for a release, or nil.
func (w *Worker) pastOf(ctx context.Context, l *records.Lifecycle, in *releases.Input, rel *releases.Release) (*pastWork, error) {
	if l.Restored == nil {
		return nil, nil
	}
	p := &pastWork{Restored: l.Restored, release: in.Key, objects: rel.Unstructured()}
	for _, h := range rel.Hooks {
		p.objects = append(p.objects, (&unstructured.Unstructured{Object: h.Object}).DeepCopy())
	}
	w.c.Place(p.objects)
	for _, on := range in.Bundle.DependsOn {
		inv, _, err := records.ReadInventory(ctx, w.cfg.KV, on)
		if err != nil {
			return nil, err
		}
		p.dependencies = append(p.dependencies, inv.Objects...)
	}
	return p, nil
}

// completePastJobs goes before the apply of objects, which would start those Jobs.
func completePastJobs(ctx context.Context, objects []*unstructured.Unstructured, s *appState) error {
	for _, o := range objects {
		if s.past.coversJob(o) {
			if err := apply.Complete(ctx, s.c, o); err != nil {
				return err
			}
		}
	}
	return nil
}

// step is stepHook, except that it does not repeat work which a restore has brought back.
func (r *hookRun) step(ctx context.Context, o *unstructured.Unstructured, h wire.Hook, past *pastWork) hookStatus {
	if (r.Action != records.ActionInstall && r.Action != records.ActionUpgrade) || !past.coversHook(o, h) {
		return stepHook(ctx, r.c, o, h, r)
	}
	if cluster.IsJob(o) {
		if err := apply.Complete(ctx, r.c, o, annotationHookRun); err != nil {
			text := fmt.Sprintf("%s: %s", cluster.RefOf(o), message.Shorten(err))
			return hookStatus{Verdict: health.Verdict{State: wire.StateProgressing, Text: text}}
		}
	}
	return hookStatus{Verdict: health.Verdict{State: wire.StateHealthy}}
}

// endRestore drops the record of a restore once the wanted release has run all its hooks. Later releases, and a return
// to the backup's, run theirs as at any site.
func (w *Worker) endRestore(ctx context.Context, app string, s *appState) error {
	if s.past == nil || s.run != nil {
		return nil
	}
	l, err := records.ReadLifecycle(ctx, w.cfg.KV, app)
	if err != nil {
		return err
	}
	l.Restored = nil
	if err := l.Write(ctx, w.cfg.KV, app, w.epoch); err != nil {
		return err
	}
	s.past = nil
	return nil
}
