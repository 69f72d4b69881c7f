package runsite

import (
	"context"
	"fmt"
	"reflect"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/agent/runs/podstart"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// keepPod lets `kubectl logs -f` come to its end, and a person look at the pod.
	keepPod = 5 * time.Minute
	// keepOffer keeps a partial download across a cut of the uplink.
	keepOffer = time.Hour
	// keepRecord exceeds runapi.MaxExpiry, so that a hub that was restored from a backup finds the record.
	keepRecord = 30 * 24 * time.Hour
)

// step advances one run, and reports whether it needs another step soon.
func (r *Runner) step(ctx context.Context, one *run) (again bool, err error) {
	if !one.loaded {
		if err := r.load(ctx, one); err != nil {
			return true, err
		}
	}
	if one.record == nil {
		if again, err := r.beforeStart(ctx, one); err != nil || one.record == nil {
			return again, err
		}
	}
	var action runapi.Action
	if order, _ := r.state(one); order != nil {
		action = order.Action
	}
	if one.record.Progress.State.Final() {
		return false, r.tidy(ctx, one, action)
	}
	return true, r.follow(ctx, one, *one.record, action == runapi.Cancel)
}

func (r *Runner) beforeStart(ctx context.Context, one *run) (again bool, err error) {
	attached := r.expireOffer(one)
	switch order, progress := r.state(one); {
	case order == nil || progress.State.Final() || order.Action == runapi.DropOutput:
		return false, nil
	case order.Action == runapi.Cancel:
		return false, r.finish(ctx, one, record{Order: *order}, runapi.NotStarted, "the run was stopped before the site started it")
	case order.Action == runapi.Start:
		datastore, err := r.datastore(ctx)
		if err != nil {
			return true, err
		}
		return true, r.save(ctx, one, newAttempt(record{Order: *order, Begun: r.cfg.Now(), Datastore: datastore}, one.ticket))
	case progress.State == runapi.Ready || !attached:
		return false, nil
	default:
		progress, err = r.prepare(ctx, one, order)
		r.publish(one, progress)
		return true, err
	}
}

// expireOffer lets go of a run that the hub has stopped asking about, and reports whether the hub is asking now.
func (r *Runner) expireOffer(one *run) (attached bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if one.streams > 0 {
		return true
	}
	idle := r.cfg.Now().Sub(one.detached)
	if idle > keepOffer && one.order != nil && one.order.Action == runapi.Prepare && !one.progress.State.Final() {
		one.order, one.admitted, one.progress = nil, false, runapi.Progress{State: runapi.Absent}
	}
	if idle > keepRecord {
		delete(r.runs, one.id)
	}
	return false
}

func (r *Runner) role(order *runapi.Order) access.Role {
	role, _ := access.ParseRole(order.Role)
	return min(role, r.cfg.Reach)
}

// prepare asks the API server first, so that a pod which it refuses costs no download.
func (r *Runner) prepare(ctx context.Context, one *run, order *runapi.Order) (runapi.Progress, error) {
	if r.role(order) < access.Operator {
		return runapi.Progress{State: runapi.Skipped, Message: "a run needs hub-reach operator or admin, and the site has " + r.cfg.Reach.String()}, nil
	}
	if !one.admitted {
		now := r.cfg.Now()
		err := r.cfg.Pods.Create(ctx, order, r.role(order), newPod(newAttempt(record{Order: *order, Begun: now}, ""), now), true)
		if r.isRefusal(one, err) {
			return runapi.Progress{State: runapi.Failed, Message: refused + err.Error()}, nil
		}
		if err != nil {
			return runapi.Progress{State: runapi.Preparing}, fmt.Errorf("check the pod: %w", err)
		}
		one.admitted = true
	}
	if r.cfg.Images != nil && len(order.Work.Images) > 0 {
		missing, err := r.cfg.Images.Missing(one.id)
		if err != nil {
			return runapi.Progress{State: runapi.Failed, Message: "the site cannot use an image: " + err.Error()}, nil
		}
		if missing != "" {
			return runapi.Progress{State: runapi.Preparing, Message: missing}, nil
		}
	}
	if r.cfg.Wait != nil {
		if why := r.cfg.Wait(ctx); why != "" {
			return runapi.Progress{State: runapi.Preparing, Message: why}, nil
		}
	}
	return runapi.Progress{State: runapi.Ready}, nil
}

const refused = "the site refuses the pod: "

// isRefusal also counts an internal error that lasts, as from an admission webhook that is down.
func (r *Runner) isRefusal(one *run, err error) bool {
	if apierrors.IsInternalError(err) {
		return r.failingFor(one) > stuckAfter
	}
	return apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || apierrors.IsNotFound(err) ||
		apierrors.IsRequestEntityTooLargeError(err)
}

// follow takes one step of a run that has started.
func (r *Runner) follow(ctx context.Context, one *run, rec record, cancel bool) error {
	if !rec.RetryAt.IsZero() {
		return r.retry(ctx, one, rec, cancel)
	}
	pod, err := r.cfg.Pods.Get(ctx, rec.Order.Work.Namespace, rec.Pod)
	if apierrors.IsNotFound(err) || (err == nil && rec.UID != "" && pod.UID != rec.UID) {
		return r.withoutPod(ctx, one, rec, cancel)
	}
	if err != nil {
		return err
	}
	now := r.cfg.Now()
	var events []corev1.Event
	if podstart.SettingUp(pod) && now.Sub(pod.CreationTimestamp.Time) > reportAfter {
		events, _ = r.cfg.Pods.Events(ctx, pod) // without them, the pod ends later and with a vaguer cause
	}
	wait := waitOf(pod, events, now)
	rec.UID, rec.Progress = pod.UID, assess(pod, wait, rec.Progress.Attempts, now)
	if rec.Progress.State.Final() {
		if rec.Stop == nil {
			err = r.collect(ctx, one, pod)
		}
		if err != nil {
			return err
		}
		return r.endAttempt(ctx, one, rec, rec.Progress.State, rec.Progress.Message)
	}
	if rec.Stop == nil {
		if rec.Stop = whyStop(pod, wait, rec, cancel, now); rec.Stop != nil {
			err = r.collect(ctx, one, pod) // the log goes with the pod
		}
	}
	if err == nil && !reflect.DeepEqual(&rec, one.record) {
		err = r.save(ctx, one, rec)
	}
	if err == nil && rec.Stop != nil && pod.DeletionTimestamp == nil {
		err = r.deletePod(ctx, rec)
	}
	return err
}

// withoutPod creates the attempt's pod if it is certain that there has been none.
func (r *Runner) withoutPod(ctx context.Context, one *run, rec record, cancel bool) error {
	switch {
	case rec.Stop != nil:
		return r.finish(ctx, one, rec, rec.Stop.State, rec.Stop.Message)
	case rec.UID != "" || one.created == rec.Pod:
		return r.endAttempt(ctx, one, rec, runapi.Lost, "the pod was deleted before it ended, as when its node dies")
	case rec.Creator != one.ticket:
		return r.endAttempt(ctx, one, rec, runapi.Lost, "the site's leader changed while it created the pod, and there is no pod now")
	case cancel:
		return r.finish(ctx, one, rec, runapi.Cancelled, cancelled)
	}
	err := r.cfg.Pods.Create(ctx, &rec.Order, r.role(&rec.Order), newPod(rec, r.cfg.Now()), false)
	if r.isRefusal(one, err) {
		return r.finish(ctx, one, rec, runapi.Failed, refused+err.Error())
	}
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create the pod: %w", err)
	}
	one.created = rec.Pod
	r.cfg.Log.Info("run started", "run", rec.Order.Name, "user", rec.Order.User, "namespace", rec.Order.Work.Namespace, "pod", rec.Pod)
	return nil
}

// endAttempt schedules a retry if the Job asks for one, and otherwise ends the run.
func (r *Runner) endAttempt(ctx context.Context, one *run, rec record, state runapi.State, message string) error {
	if rec.Stop != nil && state != runapi.Lost {
		return r.finish(ctx, one, rec, rec.Stop.State, rec.Stop.Message)
	}
	attempts := rec.Progress.Attempts
	at := r.cfg.Now().Add(retry.Exact(10*time.Second, 6*time.Minute, attempts-1))
	if state == runapi.Succeeded || rec.Stop != nil || attempts > rec.Order.Work.Retries || pastDeadline(rec, at) {
		return r.finish(ctx, one, rec, state, message)
	}
	rec.RetryAt, rec.Progress.State = at, runapi.Running
	rec.Progress.Message = fmt.Sprintf("attempt %d has failed, and another follows", attempts)
	return r.save(ctx, one, rec)
}

func (r *Runner) retry(ctx context.Context, one *run, rec record, cancel bool) error {
	if cancel {
		return r.finish(ctx, one, rec, runapi.Cancelled, cancelled)
	}
	if r.cfg.Now().Before(rec.RetryAt) {
		return nil
	}
	datastore, err := r.datastore(ctx)
	if err != nil {
		return err
	}
	if rec.Datastore != 0 && rec.Datastore != datastore { // the work may have succeeded after the snapshot
		return r.finish(ctx, one, rec, runapi.Lost, "the site was restored, so the run is not tried again")
	}
	if err := r.deletePod(ctx, rec); err != nil {
		return err
	}
	return r.save(ctx, one, newAttempt(rec, one.ticket))
}

func (r *Runner) datastore(ctx context.Context) (uint64, error) {
	if r.cfg.Datastore == nil {
		return 0, nil
	}
	return r.cfg.Datastore(ctx)
}

// finish drops the template, whose env values nobody needs any more.
func (r *Runner) finish(ctx context.Context, one *run, rec record, state runapi.State, message string) error {
	rec.Progress.State, rec.Progress.Message, rec.Ended = state, runapi.Line(message), r.cfg.Now()
	rec.Order.Work = runapi.Work{Namespace: rec.Order.Work.Namespace}
	err := r.save(ctx, one, rec)
	if err == nil {
		r.cfg.Log.Info("run ended", "run", rec.Order.Name, "state", state, "message", rec.Progress.Message)
	}
	return err
}

func (r *Runner) deletePod(ctx context.Context, rec record) error {
	if err := r.cfg.Pods.Delete(ctx, rec.Order.Work.Namespace, rec.Pod); !apierrors.IsNotFound(err) {
		return err
	}
	return nil
}

// tidy deletes what an ended run has left: the output once the hub has it, later the pod, and last the record.
func (r *Runner) tidy(ctx context.Context, one *run, action runapi.Action) error {
	rec := *one.record
	age := r.cfg.Now().Sub(rec.Ended)
	if !one.dropped && (action == runapi.DropOutput || age > keepRecord) {
		if err := r.cfg.KV.Delete(ctx, keyOutput+one.id); err != nil {
			return err
		}
		one.dropped = true
	}
	switch {
	case rec.Pod != "" && age > keepPod:
		if err := r.deletePod(ctx, rec); err != nil {
			return err
		}
		rec.Pod = ""
		return r.save(ctx, one, rec)
	case age > keepRecord:
		if err := r.cfg.KV.Delete(ctx, keyRecord+one.id); err != nil {
			return err
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.runs, one.id) // with its ticket, for which the hub would order the start again
	}
	return nil
}
