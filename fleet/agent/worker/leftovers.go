package worker

import (
	"context"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// A removed app keeps its inventory for as long as the site keeps some of its objects, and the removal is repeated from
// time to time, so that the hub's list shrinks as people delete objects. The repeats delete nothing: months after the
// push, nobody expects a namespace to go because its StatefulSet has gone.

// storeLeftovers reduces the inventory of a removed app to the objects that stay. There is at least one.
func (w *Worker) storeLeftovers(ctx context.Context, inv records.Inventory, revision int64, kept, terminating []cluster.Ref) error {
	if inv.Removed && inv.Guards.KeepOnRemoval && len(kept) == len(inv.Objects) {
		return nil
	}
	inv = records.Inventory{App: inv.App, Objects: kept, Guards: wire.Guards{KeepOnRemoval: true}, Epoch: w.epoch, Removed: true, Team: inv.Team}
	inv.Terminating = terminating
	_, err := records.WriteInventory(ctx, w.cfg.KV, inv, revision)
	return err
}

// forgetTrial deletes an app's trial record. The removal of an app with leftovers is repeated, so this reads first, and
// the repeats write nothing.
func (w *Worker) forgetTrial(ctx context.Context, app string) error {
	if record, _, err := w.cfg.KV.Get(ctx, records.KeyTrial+app); err != nil || record == nil {
		return err
	}
	return w.cfg.KV.Delete(ctx, records.KeyTrial+app)
}

// reportLeftovers tells the hub what stays of a removed app, and schedules the next reconcile.
func (w *Worker) reportLeftovers(ctx context.Context, app string, all []cluster.Ref, terminating []*unstructured.Unstructured) {
	text, deleted, interval := "removed", cluster.RefsOf(terminating), w.leftoversInterval(len(all))
	kept := slices.DeleteFunc(slices.Clone(all), func(r cluster.Ref) bool { return slices.ContainsFunc(deleted, r.Is) })
	if len(kept) > 0 {
		text += "; kept: " + listRefs(kept)
	}
	if len(deleted) > 0 {
		text += "; terminating: " + listRefs(deleted)
	}
	if slices.ContainsFunc(terminating, func(o *unstructured.Unstructured) bool { return !w.overdue(o) }) {
		interval /= 10 // most are gone within seconds
	}
	for _, r := range kept {
		if !r.HasPods() {
			continue
		}
		if v, _ := health.OfObject(ctx, w.c, r); v.State != wire.StateHealthy {
			text += "; " + v.Text
			break
		}
	}
	w.states.Set(wire.AppStatus{Name: app, State: wire.StateHeld, Objects: len(all), Text: text})
	w.mu.Lock()
	w.apps[app] = &appState{fresh: true, leftoversDue: time.Now().Add(interval), dirty: map[cluster.Ref]bool{}} // an app that returns starts afresh
	w.mu.Unlock()
	w.queue.Forget(app)
	w.queue.AddAfter(app, interval)
}

// leftoversInterval grows with the number of objects, because each reconcile reads them all.
func (w *Worker) leftoversInterval(objects int) time.Duration {
	return w.cfg.Pace.Probe * time.Duration(1+objects/100)
}

// listRefs names the first few objects, workloads first: those are what still runs. Then come those with data.
func listRefs(refs []cluster.Ref) string {
	const most = 4
	var workloads, data, others []string
	for _, r := range refs {
		switch {
		case r.HasPods():
			workloads = append(workloads, r.String())
		case r.IsClaim() || r.Wire().IsSnapshot():
			data = append(data, r.String())
		default:
			others = append(others, r.String())
		}
	}
	slices.Sort(workloads)
	slices.Sort(data)
	slices.Sort(others)
	return prose.Some(slices.Concat(workloads, data, others), most)
}
