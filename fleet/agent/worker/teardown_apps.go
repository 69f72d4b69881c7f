package worker

import (
	"context"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// The order between apps is read from their inventories, so it does not matter which app is reconciled first.

// neighbour is an app of the site, as far as the order of deletions goes.
type neighbour struct {
	records.Inventory
	leaving   bool     // its removal has not ended
	dependsOn []string // of a leaving app
	deleting  bool     // it may have operands that it has yet to delete
}

// neighbours lists the site's apps, including the one that asks. An app's status may name its neighbours' objects, so a
// team's app gets only the apps of that team.
func (w *Worker) neighbours(ctx context.Context, s *appState) (all []neighbour, err error) {
	names, err := records.Inventories(ctx, w.cfg.KV)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		inv, revision, err := records.ReadInventory(ctx, w.cfg.KV, name)
		if err != nil {
			return nil, err
		}
		if revision == 0 || (s.c.Team != "" && w.c.TeamName(inv.Team) != s.c.Team) {
			continue
		}
		n, key := neighbour{Inventory: inv}, keyIn(w.depot.Current(), name)
		switch st, _ := w.states.Of(name); {
		case key != "":
			n.deleting = inv.Want != key && st.State != wire.StateRolledBack
		case !inv.Removed && !inv.Suspended:
			other := w.stateOf(name)
			n.deleting = other != nil && !other.teardown.operandsDeleted.Load()
			// A removed app may only be waiting for another app to take over its remaining objects. It then no longer
			// counts as leaving.
			n.leaving, n.dependsOn = n.deleting || st.State != wire.StateWaiting, w.lastBundle(inv).DependsOn
		}
		all = append(all, n)
	}
	return all, nil
}

// lastBundle returns the bundle that an app had last. If none was applied in full, it returns an empty one, which has
// the default deadline and no dependency.
func (w *Worker) lastBundle(inv records.Inventory) *wire.Bundle {
	b, err := w.depot.Bundle(inv.Bundle)
	if err != nil {
		return &wire.Bundle{}
	}
	return b
}

// dependentOf names a leaving app that depends on an app, or returns "".
func dependentOf(app string, all []neighbour) string {
	for _, n := range all {
		if n.leaving && slices.Contains(n.dependsOn, app) {
			return n.App
		}
	}
	return ""
}

// awaitsDependents reports whether a removal has to wait for that of another app, which is dependsOn in reverse.
func (w *Worker) awaitsDependents(ctx context.Context, inv records.Inventory, s *appState) bool {
	t := &s.teardown
	t.waits = ""
	if inv.Removed {
		return false
	}
	t.revoked = inv.Team != "" && releases.TeamOf(w.depot, inv.Team) == nil
	if t.queuedAt.IsZero() {
		t.queuedAt, s.progress = time.Now(), w.lastBundle(inv).Progress
	}
	if t.operandsDeleted.Load() || time.Since(t.queuedAt) >= w.patience(s) {
		return false
	}
	all, err := w.neighbours(ctx, s)
	if err != nil {
		t.waits = "look for apps that depend on it: " + err.Error()
	} else if dependent := dependentOf(inv.App, all); dependent != "" {
		t.waits = "the app " + dependent + " depends on it, and is removed first"
	}
	return t.waits != ""
}

// reportDeferred reports a removal that waits, and comes back to it.
func (w *Worker) reportDeferred(ctx context.Context, app string, s *appState) {
	w.states.SetWarning(app, w.terminationWarning(ctx, s.teardown.last.terminating))
	w.states.Set(wire.AppStatus{Name: app, State: wire.StateProgressing, Text: "being removed: " + s.teardown.waits})
	w.queue.AddAfter(app, w.cfg.Pace.Health)
}

// foreignOperands lists the objects outside an app that are terminating or about to be, and may need what the app has
// yet to delete. Nothing says which workload clears a finalizer, so any workload of a removed app counts.
func (w *Worker) foreignOperands(ctx context.Context, app string, p *pruning, s *appState) ([]*unstructured.Unstructured, error) {
	needed := p.stopsOperator() || slices.ContainsFunc(p.deferred, func(r cluster.Ref) bool {
		return r.IsDefinition() || r.GroupKind() == "/Namespace" || (p.removed && r.Rolls())
	})
	if !needed || s.placement.undoes != nil {
		return nil, nil
	}
	found, err := w.leavingOthers(ctx, app, s)
	if err != nil {
		return nil, err
	}
	for _, r := range p.had {
		if !r.IsDefinition() {
			continue
		}
		instances, err := w.c.TerminatingInstances(ctx, r.Name)
		if err != nil {
			return found, err
		}
		found = append(found, instances...)
	}
	return found, nil
}

// leavingOthers reads the objects that other apps have deleted or will delete.
func (w *Worker) leavingOthers(ctx context.Context, app string, s *appState) (found []*unstructured.Unstructured, err error) {
	all, err := w.neighbours(ctx, s)
	if err != nil {
		return nil, err
	}
	wanted, err := w.heldBy("", func(*wire.Bundle) bool { return true })
	if err != nil {
		return nil, err
	}
	awaited := isAwaited(app, all)
	for _, n := range all {
		// Two removals could wait for each other. To prevent that, an app that others wait for ignores the apps whose
		// own removal is waiting.
		if n.App == app || (awaited && n.leaving && dependentOf(n.App, all) != "") {
			continue
		}
		for _, r := range n.Objects {
			if wanted[r.Same()] {
				continue
			}
			live, err := w.c.Get(ctx, r.GVK(), r.Namespace, r.Name)
			if err != nil {
				return nil, err
			}
			if isOf(n.App, live) && (n.deleting || live.GetDeletionTimestamp() != nil) {
				found = append(found, live)
			}
		}
	}
	return found, nil
}

// isAwaited reports whether the removal of another app waits for that of app.
func isAwaited(app string, all []neighbour) bool {
	i := slices.IndexFunc(all, func(n neighbour) bool { return n.App == app })
	return i >= 0 && slices.ContainsFunc(all, func(n neighbour) bool { return n.leaving && slices.Contains(all[i].dependsOn, n.App) })
}
