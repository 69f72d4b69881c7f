package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/metrics"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// remove takes away an app that the site should no longer have.
func (w *Worker) remove(ctx context.Context, name string, s *appState) {
	if s.warnings != nil { // those of the last release
		s.warnings = nil
		w.states.SetWarning(name, "")
	}
	s.done = "" // if the app is wanted again before it is gone, it is applied in full
	was, _ := w.states.Of(name)
	if rest := time.Until(s.leftoversDue); was.Kept() && rest > 0 {
		// Only leftovers remain. Other apps' watches see those objects too and keep waking this app, so the reconcile
		// waits until it is due.
		w.queue.AddAfter(name, rest)
		return
	}
	s.trial, s.placement = nil, placement{}
	inv, revision, err := records.ReadInventory(ctx, w.cfg.KV, name)
	if err == nil && inv.Epoch > w.epoch {
		return
	}
	// Reading fails for a record that a newer atoll has written, which keeps the removal from deleting it.
	if err == nil {
		s.trial, err = records.ReadTrial(ctx, w.cfg.KV, name)
	}
	if err == nil {
		s.c, err = w.c.As(inv.Team, name)
	}
	if err == nil {
		var user string
		if user, err = w.guardUser(ctx, inv); err == nil && user != "" {
			w.states.Set(wire.AppStatus{Name: name, State: wire.StateWaiting, Text: "removed as soon as the app " + user + " has left the team"})
			w.queue.AddAfter(name, w.cfg.Pace.Health)
			return
		}
	}
	if err == nil && !inv.Removed && revision != 0 {
		err = w.followJudge(ctx, name, nil, s)
	}
	if err == nil && s.tentative() {
		w.suspend(ctx, inv, revision, s)
		return
	}
	switch {
	case err != nil:
		w.notRemoved(ctx, name, err)
	case w.awaitsDependents(ctx, inv, s):
		w.reportDeferred(ctx, name, s)
	default:
		w.uninstall(ctx, inv, revision, s)
	}
}

// uninstall takes a removal as far as it can go now: pre-delete hooks, objects, post-delete hooks, records.
func (w *Worker) uninstall(ctx context.Context, inv records.Inventory, revision int64, s *appState) {
	name := inv.App
	s.run = nil
	uninstall, err := w.beginUninstall(ctx, inv, s)
	var p pruning
	var later, kept []cluster.Ref
	if err == nil {
		p, later, err = w.planPruning(ctx, name, cluster.Union(uninstall.operands(), inv.Objects), nil, inv.Guards, true)
	}
	if err == nil {
		err = w.prune(ctx, name, &p, s)
	}
	switch {
	case err != nil, inv.Removed:
	case len(p.deferred) > 0:
		w.reportDeferred(ctx, name, s)
		return
	case len(later) > 0:
		// Another app has yet to take these objects over. Until then only this app's inventory lists them, so it stays.
		w.states.Set(wire.AppStatus{Name: name, State: wire.StateWaiting, Text: "removed as soon as another app has taken over " + later[0].String()})
		w.queue.AddRateLimited(name)
		return
	default:
		w.log.Info("app removed", "app", name, "deleted", len(p.delete), "kept", len(p.keep))
	}
	if err == nil {
		p.keep = append(p.keep, later...)
		err = w.finishUninstall(ctx, uninstall, &p, s)
		kept = cluster.Union(nil, p.remaining())
	}
	if w.awaitsHook(name, err) {
		return
	}
	if err == nil && len(kept) > 0 {
		err = w.storeLeftovers(ctx, inv, revision, kept, cluster.RefsOf(p.terminating))
	}
	if err == nil && uninstall != nil {
		err = w.cfg.KV.Delete(ctx, records.KeyLifecycle+name)
	}
	if err == nil {
		err = metrics.Forget(ctx, w.cfg.KV, name)
	}
	if err == nil {
		err = w.forgetTrial(ctx, name)
	}
	if err == nil && len(kept) == 0 {
		err = records.DeleteInventory(ctx, w.cfg.KV, name)
	}
	if err != nil {
		w.notRemoved(ctx, name, err)
		return
	}
	w.watch.Follow(name, nil)
	w.states.SetWarning(name, w.terminationWarning(ctx, p.terminating))
	if len(kept) > 0 {
		w.reportLeftovers(ctx, name, kept, p.terminating)
		return
	}
	w.states.Forget(name)
	w.mu.Lock()
	delete(w.apps, name)
	w.mu.Unlock()
}

func (w *Worker) notRemoved(ctx context.Context, name string, err error) {
	if ctx.Err() != nil {
		return
	}
	w.log.Warn("app not removed", "app", name, "err", err)
	// If only leftovers remain, the removal itself is complete. An error in reading them again must not make the site
	// look failed.
	if was, _ := w.states.Of(name); !was.Kept() {
		w.states.Set(wire.AppStatus{Name: name, State: wire.StateFailed, Text: "not removed: " + message.Shorten(err)})
	}
	w.queue.AddRateLimited(name)
}

// handOver finds the objects that have left an app and are in another app of the site, as after a rename. Such an
// object is not deleted, and becomes the other app's when that app applies it. later lists those that are not taken
// over yet, and mine is the rest of old.
func (w *Worker) handOver(ctx context.Context, app string, old, now []cluster.Ref) (mine, later []cluster.Ref, err error) {
	stays := map[cluster.Ref]bool{}
	for _, r := range now {
		stays[r.Same()] = true
	}
	if !slices.ContainsFunc(old, func(r cluster.Ref) bool { return !stays[r.Same()] }) {
		return old, nil, nil
	}
	others, err := w.heldByOthers(app)
	if err != nil {
		return nil, nil, err
	}
	for _, r := range old {
		if stays[r.Same()] || !others[r.Same()] {
			mine = append(mine, r)
			continue
		}
		o, err := w.c.Get(ctx, r.GVK(), r.Namespace, r.Name)
		if err != nil {
			return nil, nil, fmt.Errorf("see whose %s is: %w", r, err)
		}
		if o != nil && o.GetLabels()[takeover.LabelApp] == app {
			later = append(later, r)
		}
	}
	return mine, later, nil
}

// heldByOthers returns the objects of all other apps, in their active and their assigned releases. A team could keep
// any object from being pruned just by naming it, so the apps of other teams do not count.
func (w *Worker) heldByOthers(app string) (map[cluster.Ref]bool, error) {
	own := w.clientOf(app).Team
	return w.heldBy(app, func(b *wire.Bundle) bool { return b.Team == "" || w.c.TeamName(b.Team) == own })
}

func (w *Worker) heldBy(app string, counts func(*wire.Bundle) bool) (map[cluster.Ref]bool, error) {
	held := map[cluster.Ref]bool{}
	want := w.depot.Current()
	if want == nil {
		return held, nil
	}
	apps := want.Apps
	if assigned := w.depot.Assigned(); assigned != want {
		apps = slices.Concat(apps, assigned.Apps)
	}
	for _, a := range apps {
		if a.Name == app {
			continue
		}
		data, err := w.depot.Store.Read(a.Bundle)
		if err != nil {
			return nil, fmt.Errorf("see what %s holds: %w", a.Name, err)
		}
		b, err := wire.DecodeBundle(data)
		if err != nil {
			return nil, fmt.Errorf("see what %s holds: %w", a.Name, err)
		}
		if !counts(b) {
			continue
		}
		for _, r := range releases.RefsOf(w.c, b, a.Variables) {
			held[r.Same()] = true
		}
	}
	return held, nil
}

// pruning is what to do with the objects that have left an app.
type pruning struct {
	delete, keep []cluster.Ref
	held         string // why nothing is deleted
	guardOf      string // the team, if the app is its guard

	removed     bool                               // the app as a whole goes
	had         []cluster.Ref                      // all objects of the app
	steps       map[cluster.Ref]apply.DeletionStep // of those in delete
	live        map[cluster.Ref]wire.Manifest      // of those in delete
	deferred    []cluster.Ref                      // those in delete that have to wait
	spared      []cluster.Ref                      // those in delete that contain a terminating object
	terminating []*unstructured.Unstructured
}

// plan decides about pruning from the references and the guards alone. removed means that the whole app goes.
func plan(old, now []cluster.Ref, guards wire.Guards, removed bool) pruning {
	stays := map[cluster.Ref]bool{}
	for _, r := range now {
		stays[r.Same()] = true
	}
	var p pruning
	for _, r := range old {
		switch {
		case stays[r.Same()]:
		case guards.Keeps(r.Wire(), removed) != "":
			p.keep = append(p.keep, r)
		default:
			p.delete = append(p.delete, r)
		}
	}
	p.held = guards.Holds(len(p.delete), len(old), removed)
	return p
}
