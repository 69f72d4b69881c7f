package worker

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/atollhq/atoll/fleet/agent/internal/depot"
	"github.com/atollhq/atoll/fleet/agent/internal/health"
	"github.com/atollhq/atoll/fleet/agent/internal/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// waitsFor names an app that has to be healthy first, or nothing. A restored release has run beside the restored
// releases of the others, so it does not wait for their assigned ones.
func (w *Worker) waitsFor(want *wire.Desired, b *wire.Bundle, restored bool) string {
	for _, on := range b.DependsOn {
		i := slices.IndexFunc(want.Apps, func(a wire.App) bool { return a.Name == on })
		if i < 0 {
			continue // not an app of this site
		}
		if restored && w.serves(on) {
			continue
		}
		if st, _ := w.states.Of(on); !health.Serves(st) || st.Bundle != want.Apps[i].Bundle {
			return on
		}
	}
	return ""
}

// whileWaiting looks after the release that runs, while the wanted one waits for another app.
func (w *Worker) whileWaiting(ctx context.Context, want *wire.Desired, a wire.App, on string, s *appState, st wire.AppStatus) (wire.AppStatus, time.Duration, error) {
	st.State, st.Text = wire.StateWaiting, "waits for "+on+" to be healthy"
	// The dependency's deadline is the deadline of this wait: once that app has failed, only a new release ends the wait.
	if other, _ := w.states.Of(on); slices.Contains([]wire.State{wire.StateDegraded, wire.StateFailed, wire.StateRolledBack}, other.State) {
		st.Text += fmt.Sprintf("; %s has failed: %s", on, other.Text)
	}
	s.goodServes.Store(false)
	good := s.trial.Good
	if good == nil {
		return st, w.cfg.Pace.Probe, nil
	}
	key := good.Key()
	// A dependency that serves and is still waited for stays behind, so after a restore the good release has to start.
	starts := s.trial.StartsRestored(key) && w.serves(on)
	if inv, _, err := records.ReadInventory(ctx, w.cfg.KV, a.Name); err != nil || (inv.Want != key && !starts) { // what runs is another one, and is not changed for a while
		return st, w.cfg.Pace.Probe, err
	}
	waits, err := w.bring(ctx, want, a, *good, true, s, st)
	if hook, ok := errors.AsType[*hookError](err); waits != "" || (ok && !hook.failed) {
		return st, w.cfg.Pace.Health, nil
	}
	if err != nil {
		return st, 0, err
	}
	st.Bundle, st.Objects = good.Bundle, len(s.objects)
	v := w.judge(ctx, key, s)
	if starts {
		if v, err = w.finishHooks(ctx, v, s); err != nil {
			return st, 0, err
		}
	}
	if s.goodServes.Store(v.State == wire.StateHealthy); v.State != wire.StateHealthy {
		st.Text += "; meanwhile: " + v.Text
	}
	return st, w.cfg.Pace.Probe, nil
}

// unaffected returns the apps that need no extra reconcile, because an activation has only added further apps of the
// same assignment. That happens each time that some more images are staged.
func (w *Worker) unaffected(before *wire.Desired) sets.Set[string] {
	now := w.depot.Current()
	if before == nil || before.Generation != now.Generation || len(now.Apps) <= len(before.Apps) {
		return nil
	}
	names, active := sets.New[string](), depot.ByName(now)
	for _, a := range before.Apps {
		if !reflect.DeepEqual(a, active[a.Name]) {
			return nil
		}
		if st, _ := w.states.Of(a.Name); st.State == wire.StateHealthy || st.State == wire.StateProgressing {
			names.Insert(a.Name)
		}
	}
	return names
}

// wakeOthers looks at once at the apps that may have missed the one that is healthy now: those that wait for it, or do so within a moment, being
// looked at already; and those that failed, perhaps for want of its namespaces.
func (w *Worker) wakeOthers(want *wire.Desired, name string) {
	for _, a := range want.Apps {
		st, has := w.states.Of(a.Name)
		if a.Name != name && (!has || st.State == wire.StateWaiting || st.State == wire.StateFailed || st.State == wire.StatePending) {
			w.queue.Add(a.Name)
		}
	}
}
