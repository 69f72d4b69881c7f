package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// prune deletes what the plan says, but for what another app has taken over meanwhile.
func (w *worker) prune(ctx context.Context, app string, p *pruning, s *appState) error {
	s.held, s.note = p.held != "", p.held
	if p.held != "" {
		return nil
	}
	if len(p.keep) > 0 {
		s.note = "kept, because guards do not allow to delete: " + listRefs(p.keep)
	}
	if len(p.delete) == 0 {
		return nil
	}
	if err := w.c.delete(ctx, app, p.delete); err != nil {
		return fmt.Errorf("delete what left the app: %w", err)
	}
	return nil
}

// remove takes away an app that the site should no longer have.
func (w *worker) remove(ctx context.Context, name string, s *appState) {
	s.done = "" // should it be wanted again before it is gone, it is applied in full
	was, _ := w.states.of(name)
	if rest := time.Until(s.verified.Add(w.leftoversInterval(was.Objects))); was.Kept() && rest > 0 {
		w.queue.AddAfter(name, rest) // the watches of other apps see these objects too, and some change all the time
		return
	}
	inv, revision, err := readInventory(ctx, w.cfg.KV, name)
	if err == nil && inv.Epoch > w.epoch {
		return
	}
	if err == nil { // a record of a newer format must not be deleted either
		_, err = readTrial(ctx, w.cfg.KV, name)
	}
	var uninstall *hookRun
	if err == nil {
		s.run = nil
		uninstall, err = w.beginUninstall(ctx, inv, s)
	}
	var kept []ref
	if err == nil {
		var p pruning
		var later []ref
		if p, later, err = w.planPruning(ctx, name, inv.Objects, nil, inv.Guards, true); err == nil {
			err = w.prune(ctx, name, &p, s)
			if err == nil && len(later) > 0 && !inv.Removed { // and this is where they are remembered until then
				w.states.set(wire.AppStatus{Name: name, State: wire.StateWaiting, Text: "removed as soon as another app has taken over " + later[0].String()})
				w.queue.AddRateLimited(name)
				return
			}
			if kept = slices.Concat(p.keep, later); err == nil && !inv.Removed {
				w.log.Info("app removed", "app", name, "deleted", len(p.delete), "kept", len(p.keep))
			}
		}
	}
	if err == nil {
		kept, err = w.finishUninstall(ctx, uninstall, kept, s)
	}
	if w.awaitsHook(name, err) {
		return
	}
	if err == nil && len(kept) > 0 {
		err = w.storeLeftovers(ctx, inv, revision, kept)
	}
	if err == nil && uninstall != nil {
		err = w.cfg.KV.Delete(ctx, keyLifecycle+name)
	}
	if err == nil {
		err = w.forgetTrial(ctx, name)
	}
	if err == nil && len(kept) == 0 {
		err = deleteInventory(ctx, w.cfg.KV, name)
	}
	if err != nil {
		if ctx.Err() == nil {
			w.log.Warn("app not removed", "app", name, "err", err)
			if !was.Kept() { // the removal itself is complete, and a failed look at its leftovers is no failure of the site
				w.states.set(wire.AppStatus{Name: name, State: wire.StateFailed, Text: "not removed: " + shorten(err)})
			}
			w.queue.AddRateLimited(name)
		}
		return
	}
	w.watch.follow(name, nil)
	if len(kept) > 0 {
		w.reportLeftovers(ctx, name, kept)
		return
	}
	w.states.forget(name)
	w.mu.Lock()
	delete(w.apps, name)
	w.mu.Unlock()
}

// handOver sorts out what an app has left behind and another one of the site holds, as when an app was renamed: it is that one's as soon as it is
// applied, and nobody deletes it. mine is the rest of old, later what the other has not taken over yet.
func (w *worker) handOver(ctx context.Context, app string, old, now []ref) (mine, later []ref, err error) {
	stays := map[ref]bool{}
	for _, r := range now {
		stays[r.same()] = true
	}
	if !slices.ContainsFunc(old, func(r ref) bool { return !stays[r.same()] }) {
		return old, nil, nil
	}
	others, err := w.heldByOthers(app)
	if err != nil {
		return nil, nil, err
	}
	for _, r := range old {
		if stays[r.same()] || !others[r.same()] {
			mine = append(mine, r)
			continue
		}
		o, err := w.c.get(ctx, r.gvk(), r.Namespace, r.Name)
		if err != nil {
			return nil, nil, fmt.Errorf("see whose %s is: %w", r, err)
		}
		if o != nil && o.GetLabels()[LabelApp] == app {
			later = append(later, r)
		}
	}
	return mine, later, nil
}

// heldByOthers are the objects of all wanted apps but one, those of releases that wait included.
func (w *worker) heldByOthers(app string) (map[ref]bool, error) {
	held := map[ref]bool{}
	want := w.depot.current()
	if want == nil {
		return held, nil
	}
	apps := want.Apps
	if assigned := w.depot.assigned(); assigned != want {
		apps = slices.Concat(apps, assigned.Apps)
	}
	for _, a := range apps {
		if a.Name == app {
			continue
		}
		data, err := w.depot.store.Read(a.Bundle)
		if err != nil {
			return nil, fmt.Errorf("see what %s holds: %w", a.Name, err)
		}
		b, err := wire.DecodeBundle(data)
		if err != nil {
			return nil, fmt.Errorf("see what %s holds: %w", a.Name, err)
		}
		for _, r := range w.c.refsOf(b, a.Variables) {
			held[r.same()] = true
		}
	}
	return held, nil
}

// refsOf names the objects of a bundle. Names that cannot be filled in stay as they are: that is said where the bundle is applied.
func (c *cluster) refsOf(b *wire.Bundle, given map[string]any) (refs []ref) {
	values, _ := wire.Resolve(b.Variables, given)
	var objects []*unstructured.Unstructured
	for _, raw := range b.Objects {
		metadata, _ := raw["metadata"].(map[string]any)
		head := map[string]any{"apiVersion": raw["apiVersion"], "kind": raw["kind"], "metadata": map[string]any{"name": metadata["name"], "namespace": metadata["namespace"]}}
		if !wire.Untouched(raw) {
			_, _ = wire.Fill(head, values)
		}
		objects = append(objects, &unstructured.Unstructured{Object: head})
	}
	c.place(objects)
	for _, o := range objects {
		refs = append(refs, refOf(o))
	}
	return refs
}
