package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// Objects are deleted in steps, so that an operator outlives the finalizers of its objects. A step that has to wait is
// deferred to a later reconcile. Its objects stay in the inventory, from which the next leader continues.

// teardown is how far the deletions of an app's active release, or of its removal, have come.
type teardown struct {
	key   string  // of that release; empty for a removal
	last  pruning // as prune has left it
	waits string  // why deletions are deferred

	queuedAt   time.Time // when the removal first looked for apps that depend on this one
	deferredAt time.Time // when the present wait for finalizers began
	revoked    bool      // the removed app's team has lost its grant, and cannot delay that

	operandsDeleted atomic.Bool // by the removal; the reconciles of other apps read it
}

// follow starts afresh when another release has become active.
func (t *teardown) follow(key string) {
	if t.key == key {
		return
	}
	t.key, t.waits, t.revoked, t.queuedAt, t.deferredAt = key, "", false, time.Time{}, time.Time{}
	t.operandsDeleted.Store(false)
}

// prune deletes what the plan says, as far as the order allows, and notes in p what is deferred or terminating.
func (w *Worker) prune(ctx context.Context, app string, p *pruning, s *appState) error {
	s.held, s.note = p.held != "", p.held
	t := &s.teardown
	t.waits = ""
	if p.held == "" {
		err := w.deleteInOrder(ctx, app, p, s)
		if err != nil {
			return fmt.Errorf("delete what left the app: %w", err)
		}
	}
	t.last = pruning{}
	if len(p.deferred)+len(p.terminating) > 0 {
		t.last = *p
	}
	// A removal passes here repeatedly while its last hooks run, and keeps its start time.
	if t.waits == "" && !p.removed {
		t.deferredAt = time.Time{}
	}
	if p.held == "" && len(p.keep) > 0 {
		s.note = "kept, because guards do not allow to delete: " + listRefs(p.keep)
	}
	if p.guardOf == "" || len(p.delete) == 0 {
		return nil
	}
	defer w.reapplyOthers(app)
	return w.releaseNamespaces(ctx, p.guardOf, p.delete)
}

func (w *Worker) deleteInOrder(ctx context.Context, app string, p *pruning, s *appState) error {
	t := &s.teardown
	p.deferred = slices.Clone(p.delete)
	if t.deferredAt.IsZero() {
		t.deferredAt = time.Now()
	}
	err := w.deleteStep(ctx, app, p, apply.Operands)
	inTime := time.Since(t.deferredAt) < w.patience(s)
	// A deletion was refused. That holds the later steps up, but for no longer than a finalizer would.
	if err != nil && inTime {
		return err
	}
	t.operandsDeleted.Store(p.removed)
	// The garbage collector needs a moment to reach the objects that the operands own, which may have finalizers too.
	if len(p.deferred) < len(p.delete) && p.stopsOperator() && inTime {
		t.waits = "its custom resources are deleted first"
		return nil
	}
	for step := apply.Definitions; step <= apply.Remainder && len(p.deferred) > 0; step++ {
		var unfinalized []cluster.Ref
		t.waits, unfinalized = w.obstacle(ctx, app, p, s)
		if t.waits != "" {
			break
		}
		// Some objects still have finalizers. Their Namespace or CRD would stay terminating with them, and no rollback
		// could create anything in it. So those are not deleted.
		p.spared = append(p.spared, p.take(func(r cluster.Ref) bool { return containsAny(w.c, r, unfinalized) })...)
		err = errors.Join(err, w.deleteStep(ctx, app, p, step))
	}
	return err
}

func (w *Worker) deleteStep(ctx context.Context, app string, p *pruning, step apply.DeletionStep) error {
	terminating, err := apply.Delete(ctx, w.c, app, p.take(func(r cluster.Ref) bool { return p.steps[r] == step }))
	// A rollback defers no deletion, so this short wait is the operator's only chance to clear its finalizers.
	if err == nil && len(p.deferred) > 0 {
		terminating, err = apply.AwaitOperators(ctx, w.c, terminating)
	}
	p.terminating = append(p.terminating, terminating...)
	return err
}

// obstacle says why the deferred objects have to stay for now. Otherwise it lists the objects whose finalizers are no
// longer waited for.
func (w *Worker) obstacle(ctx context.Context, app string, p *pruning, s *appState) (waits string, unfinalized []cluster.Ref) {
	if p.guardOf != "" {
		return "", nil
	}
	patience := w.patience(s)
	inTime := time.Since(s.teardown.deferredAt) < patience
	foreign, err := w.foreignOperands(ctx, app, p, s)
	if err != nil && inTime { // another app's unreadable record must not fail this app
		return "look for objects that need the app: " + message.Shorten(err), nil
	}
	for _, o := range slices.Concat(p.terminating, foreign) {
		switch deleted := o.GetDeletionTimestamp(); {
		case !apply.NeedsOperator(o):
		case inTime && deleted == nil:
			return cluster.RefOf(o).String() + " is deleted first", nil
		case inTime && time.Since(deleted.Time) < patience:
			return w.c.DeletionStatus(ctx, o), nil
		default:
			unfinalized = append(unfinalized, cluster.RefOf(o))
		}
	}
	return "", unfinalized
}

// patience returns how long a deletion may be deferred. An object that is to go may be what keeps the shop closed, so
// there is no wait during an outage or its rollback. It may also hold the port or volume that a starting app needs
// before its own deadline, so the wait is halved while any app is starting or has failed.
func (w *Worker) patience(s *appState) time.Duration {
	var verdict wire.Trade
	if w.Verdict != nil {
		verdict = w.Verdict()
	}
	closed := verdict.State == wire.CannotTrade && verdict.Cause != wire.CauseNoApps
	failed := s.trial != nil && s.trial.Bad != "" && s.trial.Bad == s.teardown.key
	if closed || s.placement.undoes != nil || (failed && !verdict.State.Trades()) || s.teardown.revoked {
		return 0
	}
	for _, a := range w.depot.Current().Apps {
		if st, _ := w.states.Of(a.Name); st.State == wire.StateProgressing || st.State == wire.StateFailed {
			return health.Deadline(s.progress) / 2
		}
	}
	return health.Deadline(s.progress)
}

// pruningMoved reports whether an applied release has to be pruned again. Asking is much cheaper than the full apply
// that prunes, and causes no request while nothing is deferred or terminating.
func (w *Worker) pruningMoved(ctx context.Context, app string, s *appState) bool {
	t := &s.teardown
	terminating, err := apply.Terminating(ctx, w.c, t.last.terminating)
	if err != nil {
		return false // the next reconcile asks again
	}
	gone := len(terminating) < len(t.last.terminating)
	t.last.terminating = terminating
	if len(t.last.deferred) == 0 {
		return gone
	}
	t.waits, _ = w.obstacle(ctx, app, &t.last, s)
	return t.waits == ""
}

// overdue reports whether an object has been terminating for longer than pods and volumes usually take.
func (w *Worker) overdue(terminating *unstructured.Unstructured) bool {
	return time.Since(terminating.GetDeletionTimestamp().Time) > 2*w.cfg.Pace.Probe
}

// terminationWarning names an object that stays terminating, or is empty.
func (w *Worker) terminationWarning(ctx context.Context, terminating []*unstructured.Unstructured) string {
	stuck := slices.DeleteFunc(slices.Clone(terminating), func(o *unstructured.Unstructured) bool { return !w.overdue(o) })
	if len(stuck) == 0 {
		return ""
	}
	text := w.c.DeletionStatus(ctx, stuck[0])
	if len(stuck) > 1 {
		text += " (one of " + prose.Count(len(stuck), "terminating object") + ")"
	}
	return text
}

// onlyFinalizersLeft reports whether all the objects that an app waits for are still terminating from an earlier
// deletion. Such an app is not starting, and so excuses no outage.
func (w *Worker) onlyFinalizersLeft(ctx context.Context, starting []cluster.Ref) bool {
	return len(starting) > 0 && !slices.ContainsFunc(starting, func(r cluster.Ref) bool {
		live, err := w.c.Get(ctx, r.GVK(), r.Namespace, r.Name)
		return err != nil || live == nil || live.GetDeletionTimestamp() == nil || !apply.NeedsOperator(live)
	})
}

// take removes the matching objects from the deferred ones, and returns them.
func (p *pruning) take(matches func(cluster.Ref) bool) (taken []cluster.Ref) {
	var rest []cluster.Ref
	for _, r := range p.deferred {
		if matches(r) {
			taken = append(taken, r)
		} else {
			rest = append(rest, r)
		}
	}
	p.deferred = rest
	return taken
}

// remaining lists the objects that still exist after prune.
func (p *pruning) remaining() []cluster.Ref {
	return slices.Concat(p.keep, p.spared, p.deferred, cluster.RefsOf(p.terminating))
}

// stopsOperator reports whether a deferred workload may be an operator: its app has a CRD, or rights in the API.
func (p *pruning) stopsOperator() bool {
	return slices.ContainsFunc(p.deferred, cluster.Ref.Rolls) && slices.ContainsFunc(p.had, func(r cluster.Ref) bool {
		return r.IsDefinition() || r.Group == "rbac.authorization.k8s.io"
	})
}
