package worker

import (
	"context"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// startup is how far the pods and hooks of the applied release have come.
type startup struct {
	done    bool           // all have been healthy once
	stalled bool           // waiting longer is pointless, as when the pods are refused
	crashed bool           // a release that has run here before no longer starts
	starts  []health.Start // until done
	// hook is the one that runs or is due at this reconcile, or nil.
	hook     *health.Start
	cutOffAt time.Time // since when a published Service selects nothing; see servicesHealth
}

func (up *startup) meets(obstacle health.Obstacle) bool {
	return slices.ContainsFunc(up.starts, func(s health.Start) bool { return s.Obstacle == obstacle })
}

// all returns the objects and the hook for which the app waits.
func (up *startup) all() []health.Start {
	if up.hook == nil {
		return up.starts
	}
	return append(slices.Clone(up.starts), *up.hook)
}

// noteStartup records how far the applied release has started. starting lists the objects that are not healthy yet,
// including the workloads of other apps that the release has restarted.
func (w *Worker) noteStartup(ctx context.Context, site *cluster.Cluster, starting []cluster.Ref, s *appState) {
	up, before := &s.startup, s.startup.all()
	hooks := s.run != nil && len(wire.HooksAt(s.run.hooks, s.run.Event())) > 0
	up.done, up.starts = up.done || (len(starting) == 0 && !hooks), nil
	if !hooks {
		up.hook = nil
	}
	if up.done {
		return
	}
	for _, r := range starting {
		up.starts = append(up.starts, dated(health.StartOf(ctx, site, r), before))
	}
	up.stalled = up.meets(health.Refused) || (s.spared && time.Since(s.clock.AppliedAt) > health.Deadline(s.progress)) ||
		(w.Verdict != nil && w.onlyFinalizersLeft(ctx, starting))
	ranBefore := s.placement.undoes != nil || s.putBack()
	up.crashed = up.crashed || (ranBefore && slices.ContainsFunc(up.starts, crashes))
}

func crashes(s health.Start) bool {
	return s.Object.Rolls() && slices.Contains([]health.Obstacle{health.Faltering, health.Exiting, health.LacksConfig, health.Unstartable}, s.Obstacle)
}

// dated sets since when an object has had its obstacle, given the last look.
func dated(now health.Start, before []health.Start) health.Start {
	if now.Obstacle <= health.Exiting {
		return now
	}
	now.Since = time.Now()
	if i := slices.IndexFunc(before, func(s health.Start) bool { return s.Object == now.Object }); i >= 0 && before[i].Obstacle > health.Exiting {
		now.Since = before[i].Since
	}
	return now
}

// noteHook records that the app waits for a hook. running is nil if that has not been created yet.
func (w *Worker) noteHook(ctx context.Context, running *cluster.Ref, s *appState) {
	hook := health.Start{Data: true}
	if running != nil {
		hook = dated(health.StartOf(ctx, w.c, *running), s.startup.all())
		hook.Interrupts = true
	}
	s.startup.hook = &hook
}

// needsHook reports whether pods of the app are stuck unless a hook that has not begun helps them.
func (w *Worker) needsHook(s *appState) bool {
	if w.recovers() { // the hook may need that database too
		return false
	}
	var own probation.Awaited
	now := time.Now()
	own.Note(s.startup.starts, now)
	return slices.ContainsFunc(s.startup.starts, func(start health.Start) bool { return start.Obstacle.MayClear() && own.For(start).Stuck(now) })
}

// withAwaited adds to the objects of an app what they may wait for. The caller holds mu.
func (w *Worker) withAwaited(starts []health.Start) (all []probation.Start) {
	for _, other := range w.facts {
		w.awaited.Note(other.starts, time.Now())
	}
	for _, start := range starts {
		all = append(all, w.awaited.For(start))
	}
	return all
}

// recovers reports whether a workload with data is starting without an obstacle, in any app. The others may need it.
func (w *Worker) recovers() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range w.facts {
		if slices.ContainsFunc(f.starts, func(s health.Start) bool { return s.Data && s.Object.Rolls() && s.Obstacle == health.NoObstacle }) {
			return true
		}
	}
	return false
}

// endBackoffs replaces the pods that have exited for something that is ready by now.
func (w *Worker) endBackoffs(ctx context.Context, app string, s *appState) {
	w.mu.Lock()
	starts := w.withAwaited(s.startup.starts)
	w.mu.Unlock()
	for _, start := range starts {
		once := "backoff/" + start.Object.String() // the new pod may exit too, and has to be able to show that
		if !start.Object.Rolls() || !start.BacksOffInVain(time.Now()) || s.replaced.Has(once) || !health.BacksOff(start.Pod) {
			continue
		}
		err := records.Fence(ctx, w.cfg.KV, app, w.epoch)
		if err == nil {
			err = w.c.DeleteExactly(ctx, start.Pod, metav1.DeletePropagationBackground)
		}
		if err != nil {
			w.log.Warn("pod not replaced to end its backoff", "app", app, "pod", start.Pod.Namespace+"/"+start.Pod.Name, "err", err)
			continue
		}
		s.replaced = s.replaced.Union(sets.New(once))
		w.log.Info("pod replaced to end its backoff", "app", app, "pod", start.Pod.Namespace+"/"+start.Pod.Name)
	}
}
