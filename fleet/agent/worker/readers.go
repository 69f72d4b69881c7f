package worker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// reader is a workload that reads a ConfigMap or Secret from outside its own app.
type reader struct {
	app              string
	workload, config cluster.Ref
}

// foreignReads lists what an app's workloads read from outside the app, except for workloads that are never rolled.
func foreignReads(b *wire.Bundle, objects []*unstructured.Unstructured) (reads []reader) {
	if b.KeepPods {
		return nil
	}
	own := map[cluster.Ref]bool{}
	for _, o := range objects {
		own[cluster.RefOf(o).Same()] = true
	}
	for _, o := range objects {
		if !cluster.RefOf(o).Rolls() || cluster.Marked(apply.NoRestart, o) {
			continue
		}
		for _, config := range apply.ConfigsOf(o) {
			if !own[config] {
				reads = append(reads, reader{b.App, cluster.RefOf(o), config})
			}
		}
	}
	return reads
}

// readers lists the foreign reads of all apps, in a stable order.
func (w *Worker) readers() (all []reader) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(w.apps)) {
		s := w.apps[name]
		s.mu.Lock()
		all = append(all, s.reads...)
		s.mu.Unlock()
	}
	return all
}

// restartReaders has the apps applied again that read one of the changed objects, which rolls their workloads.
func (w *Worker) restartReaders(changed []cluster.Ref) {
	for _, r := range w.readers() {
		if !slices.Contains(changed, r.config) {
			continue
		}
		w.mu.Lock()
		if s := w.apps[r.app]; s != nil {
			s.stale.Store(true)
		}
		w.mu.Unlock()
		w.queue.Add(r.app)
	}
}

// readersHealth assesses the workloads of other apps that read configuration which the release on trial has changed. If
// the change breaks them, only a rollback of this release can bring them back, so their health counts as its own.
func (w *Worker) readersHealth(ctx context.Context, s *appState) (all []health.Verdict, starting []cluster.Ref) {
	for _, r := range w.readers() {
		mark := apply.ChangedAt(s.sources[r.config])
		if !markedSince(mark, s.trial.Since) {
			mark = s.hookMarks[r.config]
		}
		if mark == "" {
			continue
		}
		// An app that cannot be applied, or is between two releases, says nothing about this one.
		if st, _ := w.states.Of(r.app); st.State == wire.StateFailed || st.Bundle != st.Wanted {
			continue
		}
		live, err := w.c.Get(ctx, r.workload.GVK(), r.workload.Namespace, r.workload.Name)
		if err == nil && (live == nil || cluster.Marked(cluster.LeftAlone, live)) {
			continue
		}
		v := health.Verdict{State: wire.StateProgressing, Text: ""}
		if err == nil {
			if stamp, _, _ := unstructured.NestedString(live.Object, apply.ConfigStamp...); strings.Contains(stamp, apply.StampEntry(r.config, mark)) {
				v, _ = health.OfObject(ctx, w.c, r.workload)
			}
		}
		if v.State != wire.StateHealthy {
			v.Text = fmt.Sprintf("app %s reads %s: %s", r.app, r.config, cmp.Or(v.Text, r.workload.String()+" has not been restarted yet"))
			all, starting = append(all, v), append(starting, r.workload)
		}
	}
	return all, starting
}
