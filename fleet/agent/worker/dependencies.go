package worker

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// waitsFor returns a dependency that has to become healthy first, or "". After a restore from a backup, each app starts
// with its restored release. Those releases have run together, so a restored one does not wait for the dependency's
// assigned release.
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

// rejectedDependency returns an app that b depends on, and whose release before b has stopped the trade, or "". The
// owner wrote b for that release.
func (w *Worker) rejectedDependency(b *wire.Bundle) string {
	for _, on := range b.DependsOn {
		if w.states.RejectedBefore(on, b.App) {
			return on
		}
	}
	return ""
}

// whileWaiting maintains the good release while the wanted one waits for the app on.
func (w *Worker) whileWaiting(ctx context.Context, want *wire.Desired, a wire.App, on string, s *appState, st wire.AppStatus) (wire.AppStatus, time.Duration, error) {
	st.State, st.Text = wire.StateWaiting, "waits for "+on+" to be healthy"
	// This wait has no deadline of its own. If the dependency has failed, only a new release ends the wait, so the
	// status names that failure.
	switch other, _ := w.states.Of(on); {
	case slices.Contains([]wire.State{wire.StateDegraded, wire.StateFailed, wire.StateRolledBack}, other.State):
		st.Text += fmt.Sprintf("; %s has failed: %s", on, other.Text)
	case w.states.RejectedBefore(on, a.Name):
		st.Text += fmt.Sprintf("; %s has stopped the trade, and is rolled back", on)
	}
	s.goodServes.Store(false)
	good := s.trial.Good
	if good == nil {
		return st, w.cfg.Pace.Probe, nil
	}
	key := good.Key()
	// The dependency may serve with an earlier release than its assigned one, and then the wait can last. After a
	// restore nothing of this app runs yet, so its good release has to start.
	starts := s.trial.StartsRestored(key) && w.serves(on)
	// The cluster has another release than the good one, and that is left as it is during the wait.
	if inv, _, err := records.ReadInventory(ctx, w.cfg.KV, a.Name); err != nil || (inv.Want != key && !starts) {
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
	v := w.assess(ctx, key, s)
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

// unaffected returns the apps that need no extra reconcile after an activation. A site activates the apps of one
// assignment a few at a time, as their images arrive. Such an activation only adds apps, and changes nothing for those
// that are healthy or starting.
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

// wakeOthers is called when an app has begun to serve, and queues the apps that may have needed it. Those are the
// waiting ones, the pending ones, whose reconcile may be about to begin a wait, and the failed ones, which may have
// lacked one of its namespaces.
func (w *Worker) wakeOthers(want *wire.Desired, name string) {
	for _, a := range want.Apps {
		st, has := w.states.Of(a.Name)
		if a.Name != name && (!has || st.State == wire.StateWaiting || st.State == wire.StateFailed || st.State == wire.StatePending) {
			w.queue.Add(a.Name)
		}
	}
}
