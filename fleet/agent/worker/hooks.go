package worker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	ssautils "github.com/fluxcd/pkg/ssa/utils"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// annotationHookRun holds lifecycle.RunID on a hook's object.
const annotationHookRun = "fleet.atoll.dev/hook-run"

// retryHooksAfter is the pause before a failed installation or deletion runs its hooks again, in units of Pace.Retry.
const retryHooksAfter = 120

// hookError says that an action cannot go on: a hook is running, or has failed.
type hookError struct {
	text   string
	failed bool
}

func (e *hookError) Error() string { return e.text }

// hookRun is an action on one app that has not reached its end.
type hookRun struct {
	*records.Lifecycle
	app    string
	hooks  []wire.Hook // with their variables and secrets in place
	guards wire.Guards
	c      *cluster.Cluster // with the rights of the hooks' author
}

// hookClock measures how long this server has waited for one hook. The time in which its image is pulled does not count.
type hookClock struct {
	hook        string
	since, last time.Time
	pulled      time.Duration
}

func (c *hookClock) spent(hook string, pulls bool, now time.Time) time.Duration {
	if c.hook != hook {
		*c = hookClock{hook: hook, since: now, last: now}
	}
	if pulls {
		c.pulled = min(c.pulled+now.Sub(c.last), wire.PullMost)
	}
	c.last = now
	return now.Sub(c.since) - c.pulled
}

// runPhase runs the hooks of the present phase one after the other, and ends the phase. It never waits for a hook: a
// *hookError says which one to come back for.
func (w *Worker) runPhase(ctx context.Context, r *hookRun, s *appState) error {
	if r.Failure != "" && !r.SurvivesFailure() {
		if !r.Retries() || time.Since(r.FailedAt).Abs() < retryHooksAfter*w.cfg.Pace.Retry {
			return &hookError{r.Failure, true}
		}
		r.Failure, r.Next, r.Attempt = "", 0, r.Attempt+1
	}
	hooks := wire.HooksAt(r.hooks, r.Event())
	for r.Next < len(hooks) {
		o := w.hookObject(r, hooks[r.Next])
		if created := cluster.RefOf(o); r.Running == nil || *r.Running != created {
			if err := checkReach(ctx, r.c, o); err != nil {
				return fmt.Errorf("%s hook %w", r.Event(), err)
			}
			r.Running, r.Created = &created, cluster.Union(r.Created, []cluster.Ref{created})
			if r.Action == records.ActionRollback && runsToEnd(o) {
				r.MarkUndone()
			}
			if err := r.Write(ctx, w.cfg.KV, r.app, w.epoch); err != nil {
				return err
			}
		}
		v := r.step(ctx, o, hooks[r.Next], s.past)
		limit := health.Deadline(wire.Progress{Deadline: r.Deadline})
		late := s.hookClock.spent(fmt.Sprint(r.RunID(), r.Next), v.pulls || s.disturbance != "", time.Now()) > limit
		text := fmt.Sprintf("%s hook %s", r.Event(), v.Text)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case v.State == wire.StateHealthy:
			if name := hookName(hooks[r.Next]); runsToEnd(o) && !slices.Contains(r.Succeeded, name) {
				r.Succeeded = append(r.Succeeded, name)
			}
			r.Next, r.Running = r.Next+1, nil
		case v.State == wire.StateDegraded:
			w.keepHookLog(ctx, r, cluster.RefOf(o), s)
			return w.hookFailed(ctx, r, hooks, text, hooks[r.Next].Deletes(wire.HookFailed))
		case late:
			// The Job may still be waiting for a node or an image. It is deleted, or it could start long after the site
			// has rolled back.
			w.keepHookLog(ctx, r, cluster.RefOf(o), s)
			return w.hookFailed(ctx, r, hooks, fmt.Sprintf("%s; gave up after %s", text, limit), runsToEnd(o))
		default:
			if !v.running {
				w.noteHookLog(ctx, r, cluster.RefOf(o), health.Crashed, s)
			}
			return &hookError{text: text}
		}
	}
	// A hook whose object is missing is run again. So the success is stored before the objects are deleted.
	if len(hooks) > 0 {
		if err := r.Write(ctx, w.cfg.KV, r.app, w.epoch); err != nil {
			return err
		}
	}
	if err := w.deleteSucceeded(ctx, r, hooks); err != nil {
		return err
	}
	r.Advance()
	return r.Write(ctx, w.cfg.KV, r.app, w.epoch)
}

func (w *Worker) hookFailed(ctx context.Context, r *hookRun, hooks []wire.Hook, text string, remove bool) error {
	failed, earlier := w.hookObject(r, hooks[r.Next]), *r.Lifecycle
	r.Failure, r.FailedAt, r.Running = wire.OneLine(text), time.Now().UTC(), nil
	goesOn := r.SurvivesFailure()
	if goesOn {
		r.Advance()
	}
	if err := r.Write(ctx, w.cfg.KV, r.app, w.epoch); err != nil {
		return err
	}
	w.log.Warn("hook failed", "app", r.app, "event", earlier.Event(), "hook", cluster.RefOf(failed).String())
	err := w.deleteSucceeded(ctx, &hookRun{&earlier, r.app, r.hooks, r.guards, r.c}, hooks[:earlier.Next])
	if remove && err == nil {
		err = deleteHook(ctx, r.c, failed, r.guards)
	}
	if err != nil {
		w.log.Warn("hook objects not deleted", "app", r.app, "err", err)
	}
	if goesOn {
		return nil
	}
	return &hookError{r.Failure, true}
}

// deleteSucceeded deletes the hooks with the policy hook-succeeded. A Job may need the ServiceAccount of an earlier
// hook, so this waits until the end of the phase, as in Helm.
func (w *Worker) deleteSucceeded(ctx context.Context, r *hookRun, hooks []wire.Hook) error {
	for _, h := range slices.Backward(hooks) {
		if !h.Deletes(wire.HookSucceeded) {
			continue
		}
		if err := deleteHook(ctx, r.c, w.hookObject(r, h), r.guards); err != nil {
			return err
		}
	}
	return nil
}

// hookObject returns a hook's object for the present run.
func (w *Worker) hookObject(r *hookRun, h wire.Hook) *unstructured.Unstructured {
	o := (&unstructured.Unstructured{Object: h.Object}).DeepCopy()
	// The hook has generateName. A random name would be unknown to the next leader, so the name is derived from the
	// run.
	if o.GetName() == "" {
		o.SetName(o.GetGenerateName() + r.RunID()[:5])
	}
	_ = apply.SetAnnotation(o, r.RunID(), "metadata", "annotations", annotationHookRun) // the API server reports malformed metadata
	w.c.Place([]*unstructured.Unstructured{o})
	return o
}

func runsToEnd(o *unstructured.Unstructured) bool {
	return cluster.IsJob(o) || cluster.RefOf(o).GroupKind() == "/Pod"
}

// stepHook creates a hook's object unless this run has done so, and reports its state: healthy when it has succeeded,
// degraded when it has failed. An error of the API is a reason to wait.
func stepHook(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured, h wire.Hook, r *hookRun) hookStatus {
	waiting := func(cause string) hookStatus {
		text := fmt.Sprintf("%s: %s", cluster.RefOf(o), cause)
		return hookStatus{Verdict: health.Verdict{State: wire.StateProgressing, Text: text}}
	}
	live, err := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
	if err != nil {
		return waiting(message.Shorten(err))
	}
	if live != nil && live.GetAnnotations()[annotationHookRun] == o.GetAnnotations()[annotationHookRun] {
		return hookState(ctx, c, live)
	}
	if err := apply.MarkHookChange(o, live, r.Installed); err != nil {
		return waiting(message.Shorten(err))
	}
	if live != nil && (runsToEnd(o) || h.Deletes(wire.BeforeHookCreation)) {
		deleted, err := deleteUnprotected(ctx, c, live, r.guards)
		if err == nil && deleted {
			err = apply.AwaitBriefly(ctx, c, []*unstructured.Unstructured{o}, stillThere)
		}
		if err != nil {
			return waiting(message.Shorten(err))
		}
	}
	err = c.Client.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), client.ForceOwnership, client.FieldOwner(takeover.FieldManager))
	if err != nil {
		return waiting(message.Shorten(err))
	}
	return hookState(ctx, c, o)
}

func stillThere(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured) (reason string, err error) {
	live, err := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
	if live != nil {
		reason = "the object of its last run is being deleted"
	}
	return reason, err
}

// hookState waits for Jobs and Pods only, as Helm does.
func hookState(ctx context.Context, c *cluster.Cluster, live *unstructured.Unstructured) hookStatus {
	v, cause, pulls := health.Verdict{State: wire.StateHealthy}, "", false
	switch {
	case cluster.IsJob(live):
		if v = health.Judge(cluster.RefOf(live), live); v.State != wire.StateHealthy {
			cause, pulls = health.PodTrouble(ctx, c, live)
		}
	case runsToEnd(live):
		var pod corev1.Pod
		_ = runtime.DefaultUnstructuredConverter.FromUnstructured(live.Object, &pod) // the API server has accepted it
		switch pod.Status.Phase {
		case corev1.PodSucceeded:
		case corev1.PodFailed:
			v.State, cause = wire.StateDegraded, health.FailureOf(&pod)
		default:
			v.State, pulls = wire.StateProgressing, health.PullOf(&pod) != ""
			cause = cmp.Or(health.TroubleOf(&pod), health.SetupFailure(ctx, c, &pod))
		}
	}
	switch {
	case v.State == wire.StateDegraded:
		v.Text = fmt.Sprintf("%s failed: %s", cluster.RefOf(live), cmp.Or(cause, v.Text))
	case cause != "":
		v.Text = fmt.Sprintf("%s: %s", cluster.RefOf(live), cause)
	default:
		v.Text = cluster.RefOf(live).String() + " is running"
	}
	return hookStatus{Verdict: v, pulls: pulls, running: v.State == wire.StateProgressing && cause == ""}
}

// hookStatus is the state of a hook's object.
type hookStatus struct {
	health.Verdict
	pulls   bool // a pod waits for its image
	running bool // the hook has not ended and has no trouble, so deleting it could cut off a migration
}

// protectedHook reports whether a hook's object holds data that no delete policy may remove.
func protectedHook(live *unstructured.Unstructured, guards wire.Guards) bool {
	guarded := guards.Keeps(cluster.RefOf(live).Wire(), false) != ""
	markedToStay := cluster.Marked(cluster.NeverDeleted, live) && !runsToEnd(live)
	return ssautils.IsCRD(live) || guarded || markedToStay
}

func deleteHook(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured, guards wire.Guards) error {
	live, err := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
	if err != nil || live == nil || live.GetAnnotations()[annotationHookRun] == "" {
		return err
	}
	_, err = deleteUnprotected(ctx, c, live, guards)
	return err
}

func deleteUnprotected(ctx context.Context, c *cluster.Cluster, live *unstructured.Unstructured, guards wire.Guards) (deleted bool, err error) {
	if protectedHook(live, guards) {
		return false, nil
	}
	if _, holdsData, err := c.Cascade(guards).Takes(ctx, live); err != nil || holdsData {
		return false, err
	}
	return true, deleteObject(ctx, c, live)
}

// deleteObject lets a Job go only after its pods, so that two runs of a migration never overlap.
func deleteObject(ctx context.Context, c *cluster.Cluster, live *unstructured.Unstructured) error {
	if live.GetDeletionTimestamp() != nil {
		return nil
	}
	uid, propagation := live.GetUID(), metav1.DeletePropagationBackground
	if cluster.IsJob(live) {
		propagation = metav1.DeletePropagationForeground
	}
	err := c.Client.Delete(ctx, live, client.Preconditions{UID: &uid}, client.PropagationPolicy(propagation))
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("delete %s: %w", cluster.RefOf(live), err)
	}
	return nil
}
