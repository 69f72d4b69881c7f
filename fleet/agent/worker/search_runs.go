package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// runsOnce reports whether creating an object again would repeat finished work, such as a migration.
func runsOnce(o *unstructured.Unstructured) bool {
	policy, _, _ := unstructured.NestedString(o.Object, "spec", "restartPolicy")
	return cluster.IsJob(o) || (runsToEnd(o) && (policy == "Never" || policy == "OnFailure"))
}

func judgesJob(rule wire.HealthRule) bool {
	return rule.Job != nil || (rule.CEL != nil && rule.CEL.Kind == "Job")
}

// passiveHooks returns the hooks that run nothing, and whose objects stay for the app's pods to use.
func passiveHooks(hooks []wire.Hook) []wire.Hook {
	return slices.DeleteFunc(slices.Clone(hooks), func(h wire.Hook) bool {
		return runsToEnd(&unstructured.Unstructured{Object: h.Object}) || h.Deletes(wire.HookSucceeded)
	})
}

// restoreHookObjects gives a release that is put back what its completed hooks had created.
func (w *Worker) restoreHookObjects(ctx context.Context, r *hookRun) error {
	if !r.Restore {
		return nil
	}
	if err := w.restoreHookConfigs(ctx, r); err != nil {
		return err
	}
	for _, h := range passiveHooks(r.hooks) {
		o := w.hookObject(r, h)
		if !slices.ContainsFunc(r.Created, cluster.RefOf(o).Is) {
			continue
		}
		live, err := r.c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err != nil {
			return err
		}
		if live != nil {
			continue
		}
		v := stepHook(ctx, r.c, o, h, r)
		if v.State != wire.StateHealthy {
			return fmt.Errorf("restore the hook %s", v.Text)
		}
	}
	r.Restore = false
	return r.Write(ctx, w.cfg.KV, r.app, w.epoch)
}

// suspend is the tentative removal of a new app. No hook runs, and the app's records, Jobs and stored releases stay, so
// that the app can either return or be removed for good.
func (w *Worker) suspend(ctx context.Context, inv records.Inventory, revision int64, s *appState) {
	app := inv.App
	var err error
	if !inv.Suspended {
		err = w.deleteTentatively(ctx, inv, revision, s)
	}
	if w.awaitsHook(app, err) {
		return
	}
	if err != nil {
		w.notRemoved(ctx, app, err)
		return
	}
	w.watch.Follow(app, nil)
	if _, known := w.states.Of(app); known {
		w.states.Forget(app)
	}
	s.fresh, s.run, s.objects, s.meter, s.verified = true, nil, nil, nil, time.Time{}
	s.scaledDown.Store(false)
	w.queue.Forget(app)
	// When the judge makes the removal final, nothing is activated that would wake the worker. So the app is polled.
	w.queue.AddAfter(app, w.cfg.Pace.Health)
}

func (w *Worker) deleteTentatively(ctx context.Context, inv records.Inventory, revision int64, s *appState) error {
	l, err := records.ReadLifecycle(ctx, w.cfg.KV, inv.App)
	if err != nil {
		return err
	}
	if err := w.endRunningHook(ctx, inv.App, l, s); err != nil {
		return err
	}
	if l.Exists() {
		l.Restore = true
		if err := l.Write(ctx, w.cfg.KV, inv.App, w.epoch); err != nil {
			return err
		}
	}
	// If the removal becomes final, it runs the delete hooks. Their accounts and configuration have to stay.
	deleteHooks, err := w.deleteHooks(ctx, inv.App)
	if err != nil {
		return err
	}
	// A hook's Job may have filled a hook's Secret. The Job will not run again if the app returns, so hooks' ConfigMaps
	// and Secrets stay.
	created := slices.DeleteFunc(slices.Clone(l.Created), cluster.Ref.IsConfig)
	p, _, err := w.planPruning(ctx, inv.App, cluster.Union(inv.Objects, created), nil, inv.Guards, true, deleteHooks...)
	if err == nil {
		err = w.prune(ctx, inv.App, &p, s)
	}
	if err != nil {
		return err
	}
	w.log.Info("app removed tentatively", "app", inv.App, "deleted", len(p.delete))
	inv.Bundle, inv.Want, inv.Suspended, inv.Epoch = "", "", true, w.epoch
	_, err = records.WriteInventory(ctx, w.cfg.KV, inv, revision)
	return err
}

// deleteHooks returns the hooks that the removal of an app would run.
func (w *Worker) deleteHooks(ctx context.Context, app string) (hooks []wire.Manifest, err error) {
	l, err := records.ReadLifecycle(ctx, w.cfg.KV, app)
	if err != nil {
		return nil, err
	}
	rel, err := releases.Stored(ctx, w.c, app, l.Applied)
	if err != nil || rel == nil {
		return nil, err
	}
	for _, h := range slices.Concat(wire.HooksAt(rel.Hooks, wire.PreDelete), wire.HooksAt(rel.Hooks, wire.PostDelete)) {
		hooks = append(hooks, h.Object)
	}
	return hooks, nil
}
