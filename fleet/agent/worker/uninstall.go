package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// beginUninstall runs the pre-delete hooks of an app that the site should no longer have. It returns nil for an app without
// a lifecycle record.
func (w *Worker) beginUninstall(ctx context.Context, inv records.Inventory, s *appState) (*hookRun, error) {
	l, err := records.ReadLifecycle(ctx, w.cfg.KV, inv.App)
	if err != nil || !l.Exists() {
		return nil, err
	}
	r := &hookRun{Lifecycle: l, app: inv.App, guards: s.searchGuards(inv.Guards), c: w.c}
	if l.Action != records.ActionDelete {
		if err := w.endRunningHook(ctx, inv.App, l, s); err != nil {
			return nil, err
		}
		l.BeginRemoval(time.Now())
		if err := l.Write(ctx, w.cfg.KV, inv.App, w.epoch); err != nil {
			return nil, err
		}
	}
	others, err := w.heldByOthers(inv.App)
	if err != nil {
		return nil, err
	}
	// The app's objects are meant to stay, or a renamed app goes on with them. A delete hook would destroy them, so
	// none runs.
	if inv.Guards.KeepOnRemoval || slices.ContainsFunc(inv.Objects, func(o cluster.Ref) bool { return others[o.Same()] }) {
		l.Created = nil
	} else if rel, err := releases.Stored(ctx, w.c, inv.App, l.Key); err != nil {
		return nil, err
	} else if rel != nil && !l.Recalled {
		if err := w.uninstallAs(ctx, r, rel); err != nil {
			return nil, err
		}
	}
	// The judge is taking back a new app, and no user has asked for its removal. A delete hook may wipe volumes, so
	// none runs if the app has data.
	if s.placement.undoes != nil && len(r.hooks) > 0 {
		if data, err := w.holdsData(ctx, cluster.Union(inv.Objects, l.Created)); err != nil {
			return nil, err
		} else if data {
			r.hooks = nil
		}
	}
	if len(r.hooks) == 0 {
		l.Failure = ""
	}
	if l.Phase != records.PhasePre {
		return r, nil
	}
	err = w.runPhase(ctx, r, s)
	if hook, ok := errors.AsType[*hookError](err); ok && hook.failed {
		hook.text += fmt.Sprintf("; to remove the app without its hooks: kubectl delete secret -n %s %s", releases.StoreNamespace(w.c), releases.SecretName(inv.App, l.Key))
	}
	return r, err
}

// operands lists the custom resources that hooks have created, which have to go before the chart's operator. r may be
// nil.
func (r *hookRun) operands() []cluster.Ref {
	if r == nil || r.Phase != records.PhaseObjects { // later ones are those of post-delete hooks
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.Created), func(o cluster.Ref) bool { return apply.StepOf(o.Object()) != apply.Operands })
}

// holdsData reports whether one of the objects is a claim, a snapshot or a StatefulSet, or would take one along.
func (w *Worker) holdsData(ctx context.Context, objects []cluster.Ref) (bool, error) {
	cascade := w.c.Cascade(wire.Guards{})
	for _, r := range objects {
		if r.IsClaim() || r.Wire().IsSnapshot() || r.GroupKind() == "apps/StatefulSet" {
			return true, nil
		}
		if _, found, err := cascade.Takes(ctx, r.Object()); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// finishUninstall runs the post-delete hooks, and removes what the app's hooks and releases have left. The namespace and the
// generated values stay: a volume that a guard has kept needs its password.
// It adds to done the hooks' objects that stay or are terminating.
func (w *Worker) finishUninstall(ctx context.Context, r *hookRun, done *pruning, s *appState) error {
	if r == nil {
		return nil
	}
	if r.Phase == records.PhaseObjects {
		r.Advance()
	}
	if r.Phase == records.PhasePost {
		if err := w.runPhase(ctx, r, s); err != nil {
			return err
		}
	}
	// Charts often create in a hook the Secret that their StatefulSet reads. The kept objects are planned again
	// together with the hooks' objects, so that such a Secret stays with its reader.
	p, _, err := w.planPruning(ctx, r.app, cluster.Union(slices.Concat(done.keep, cluster.RefsOf(done.terminating)), r.Created), nil, r.guards, true)
	if err == nil {
		done.terminating, err = apply.Delete(ctx, w.c, r.app, p.delete)
	}
	if err != nil {
		return fmt.Errorf("delete the objects of its hooks: %w", err)
	}
	// The app that is taken back may have set a Pod Security level on its namespace, which would go on refusing the
	// pods of other apps. So its labels are removed, unless a kept workload may need that level.
	if s.placement.undoes != nil && r.Labelled != "" && !slices.ContainsFunc(done.keep, cluster.Ref.Rolls) {
		if err := w.labelNamespace(ctx, r, nil); err != nil {
			return err
		}
		w.reapplyOthers(r.app) // other apps may have had their own labels on that namespace
	}
	done.keep, done.terminating = cluster.Union(p.keep, done.keep), slices.Concat(p.terminating, done.terminating)
	return releases.Drop(ctx, w.c, r.app, nil)
}

// awaitsHook reports a removal that waits for a hook, and comes back to it.
func (w *Worker) awaitsHook(app string, err error) bool {
	hook, ok := errors.AsType[*hookError](err)
	if !ok || hook.failed {
		return false
	}
	w.states.Set(wire.AppStatus{Name: app, State: wire.StateProgressing, Text: "being removed: " + message.Shorten(err)})
	w.queue.AddAfter(app, w.cfg.Pace.Health)
	return true
}
