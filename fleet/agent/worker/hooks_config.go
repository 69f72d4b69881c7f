package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// lastingConfigs returns the hooks that are ConfigMaps or Secrets and stay after their phase.
func (r *hookRun) lastingConfigs() []wire.Hook {
	return slices.DeleteFunc(slices.Clone(r.hooks), func(h wire.Hook) bool {
		return !cluster.RefOf(&unstructured.Unstructured{Object: h.Object}).IsConfig() || h.Deletes(wire.HookSucceeded)
	})
}

// rollHookReaders restarts the readers of what the action's hooks have changed, and reports whether a change is new. It
// reads the changes from the cluster, because another leader may have run the hooks.
func (w *Worker) rollHookReaders(ctx context.Context, r *hookRun, s *appState) (bool, error) {
	marks := map[cluster.Ref]string{}
	var changed []cluster.Ref
	for _, h := range r.lastingConfigs() {
		config := cluster.RefOf(w.hookObject(r, h))
		live, err := r.c.Get(ctx, config.GVK(), config.Namespace, config.Name)
		if err != nil {
			return false, err
		}
		mark := apply.ChangedAt(live)
		if !markedSince(mark, r.Started) {
			continue
		}
		if marks[config.Same()] = mark; s.hookMarks[config.Same()] != mark {
			changed = append(changed, config.Same())
		}
	}
	s.hookMarks = marks
	w.restartReaders(changed)
	return len(changed) > 0, nil
}

func markedSince(mark string, since time.Time) bool {
	at, err := time.Parse(time.RFC3339Nano, mark)
	return err == nil && !at.Before(since)
}

// restoreHookConfigs applies a release's hook ConfigMaps and Secrets again. The upgrade hooks of a failed release may
// have changed them. Helm leaves such changes, but the pods of the good release would then start with the bad values.
//
// Two kinds of object stay as they are. Hooks that run only at installation often hold a generated password. And if
// another program has written to an object, the chart has only a placeholder for its content.
func (w *Worker) restoreHookConfigs(ctx context.Context, r *hookRun) error {
	byOthers := func(m metav1.ManagedFieldsEntry) bool { return m.Manager != takeover.FieldManager }
	for _, h := range r.lastingConfigs() {
		if !slices.Contains(h.Events, wire.PreUpgrade) && !slices.Contains(h.Events, wire.PostUpgrade) {
			continue
		}
		o := w.hookObject(r, h)
		live, err := r.c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err != nil {
			return err
		}
		switch {
		case live == nil && !slices.ContainsFunc(r.Created, cluster.RefOf(o).Is): // the hook has never run
		case live != nil && (!apply.DataDiffers(o, live) || slices.ContainsFunc(live.GetManagedFields(), byOthers)):
		default:
			v := stepHook(ctx, r.c, o, h, r)
			if v.State != wire.StateHealthy {
				return fmt.Errorf("restore the hook %s", v.Text)
			}
		}
	}
	return nil
}
