package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// beginUninstall runs the pre-delete hooks of an app that the site should no longer have. It returns nil for an app without
// a lifecycle record.
func (w *worker) beginUninstall(ctx context.Context, inv inventory, s *appState) (*hookRun, error) {
	l, err := readLifecycle(ctx, w.cfg.KV, inv.App)
	if err != nil || l.stored == 0 {
		return nil, err
	}
	r := &hookRun{lifecycle: l, app: inv.App, guards: inv.Guards}
	if l.Action != actionDelete {
		if err := w.endRunningHook(ctx, l, s); err != nil {
			return nil, err
		}
		l.begin(l.Applied, actionDelete, time.Now())
	}
	others, err := w.heldByOthers(inv.App)
	if err != nil {
		return nil, err
	}
	// An uninstaller would destroy what is meant to stay, or what a renamed app goes on with.
	if inv.Guards.KeepOnRemoval || slices.ContainsFunc(inv.Objects, func(o ref) bool { return others[o.same()] }) {
		l.Created = nil
	} else if rel, err := w.c.storedRelease(ctx, inv.App, l.Key); err != nil {
		return nil, err
	} else if rel != nil {
		r.hooks = rel.Hooks
	}
	if len(r.hooks) == 0 {
		l.Failure = ""
	}
	if l.Phase != phasePre {
		return r, nil
	}
	err = w.runPhase(ctx, r, s)
	if hook, ok := errors.AsType[*hookError](err); ok && hook.failed {
		hook.text += fmt.Sprintf("; to remove the app without its hooks: kubectl delete secret -n %s %s", w.c.storeNamespace(), releaseName(inv.App, l.Key))
	}
	return r, err
}

// finishUninstall runs the post-delete hooks, and removes what the app's hooks and releases have left. The namespace and the
// generated values stay: a volume that a guard has kept needs its password.
// It returns kept together with the hooks' objects that stay.
func (w *worker) finishUninstall(ctx context.Context, r *hookRun, kept []ref, s *appState) ([]ref, error) {
	if r == nil {
		return kept, nil
	}
	if r.Phase == phaseObjects {
		r.advance()
	}
	if r.Phase == phasePost {
		if err := w.runPhase(ctx, r, s); err != nil {
			return nil, err
		}
	}
	// Charts often create in a hook the Secret that their StatefulSet reads.
	p, _, err := w.planPruning(ctx, r.app, union(kept, r.Created), nil, r.guards, true)
	if err == nil {
		err = w.c.delete(ctx, r.app, p.delete)
	}
	if err != nil {
		return nil, fmt.Errorf("delete the objects of its hooks: %w", err)
	}
	return union(p.keep, kept), w.c.dropReleases(ctx, r.app, nil)
}

// awaitsHook reports a removal that waits for a hook, and comes back to it.
func (w *worker) awaitsHook(app string, err error) bool {
	hook, ok := errors.AsType[*hookError](err)
	if !ok || hook.failed {
		return false
	}
	w.states.set(wire.AppStatus{Name: app, State: wire.StateProgressing, Text: "being removed: " + shorten(err)})
	w.queue.AddAfter(app, w.cfg.Pace.Health)
	return true
}
