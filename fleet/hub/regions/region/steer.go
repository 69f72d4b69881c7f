package region

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/prose"
)

// The annotations say what the parent has set on a rollout, because the parent lifts only that.
const (
	annotationStop     = assignment.AnnotationParentStop
	annotationOverride = "fleet.atoll.dev/parent-override"
	// annotationStopAt is the newest release for which a parent before 0.5 has ordered the hold or the undo.
	annotationStopAt = "fleet.atoll.dev/parent-stop-at"
	// annotationRetry is the time of the parent's last retry that was passed on, so that none is passed on twice.
	annotationRetry = "fleet.atoll.dev/parent-retry"
)

const steerEvery = time.Second

func stopped(o *api.Rollout) bool { return o.Spec.Hold || o.Spec.Undo != "" }

func repeatsStop(o *api.Rollout) bool {
	return o.Generation <= 1 && o.Annotations[assignment.AnnotationRepeats] != ""
}

// stoppedBefore reports whether a parent before 0.5 has stopped a rollout, and has not repeated that for a release. Such
// a parent leaves it to the region to carry a stop over a push, unless the parent's own sites have the app.
func stoppedBefore(o *api.Rollout, release string) bool {
	at := o.Annotations[annotationStopAt]
	return stopped(o) && at != "" && at < release
}

// undoTarget returns where the parent's undo takes a rollout, or "".
func undoTarget(o *api.Rollout, stop regionapi.Stop, has func(regionapi.Release) bool) string {
	// A later target than the parent's has passed the waves of this region, but not those of the fleet.
	if own := o.Status.DefaultUndo(); !has(stop.To) || (stop.Default && own <= stop.To.Name) {
		return own
	}
	return stop.To.Name
}

// strongest returns the stop that decides about a rollout, or the zero Stop.
func strongest(s regionapi.Steering, r *regionapi.Rollout) (found regionapi.Stop) {
	order := []regionapi.StopKind{regionapi.Wait, regionapi.Hold, regionapi.Undo}
	for _, stop := range slices.Concat(s.Stops, s.Earlier) {
		if !stop.Covers(r) {
			continue
		}
		spared := stop.SparesDone && r.State == api.RolloutDone
		if stop.From == "" && stop.After == nil { // a stop of a later release, or the catch-all of a stored rollout of 0.4
			spared = spared || r.Release <= stop.To.Name || (stop.Kind == regionapi.Hold && len(stop.Apps) == 0 && r.State == api.RolloutDone)
		}
		if stop.Kind == regionapi.Undo && !undoesAll(s, r) {
			stop.Kind = regionapi.Hold // until the release arrives that separates the apps
		}
		if !spared && slices.Index(order, stop.Kind) > slices.Index(order, found.Kind) {
			found = stop
		}
	}
	return found
}

// undoesAll reports whether the parent has undone every app of a rollout.
func undoesAll(s regionapi.Steering, r *regionapi.Rollout) bool {
	left := *r
	for _, stop := range slices.Concat(s.Stops, s.Earlier) {
		if stop.Kind == regionapi.Undo && stop.Covers(r) {
			left.Apps = stop.Outside(&left)
		}
	}
	return len(left.Apps) == 0
}

// steer returns a rollout as the parent wants it while release is the newest here.
// has reports whether this hub has made one of the parent's releases.
func steer(before *api.Rollout, r *regionapi.Rollout, s regionapi.Steering, release string, has func(regionapi.Release) bool) *api.Rollout {
	o := before.DeepCopy()
	if o.Annotations == nil {
		o.Annotations = map[string]string{}
	}
	stop, was := strongest(s, r), regionapi.StopKind(o.Annotations[annotationStop])
	if was == regionapi.Wait && (o.Annotations[assignment.AnnotationSteeredBy] != "" || r.State == api.RolloutHalted) {
		was = "" // the rollout is stopped here too, and the region's turn must not lift that
	}
	resumed := !slices.ContainsFunc(r.Apps, func(app string) bool { return !slices.Contains(s.Resumed, app) })
	ordered := stop.Kind == regionapi.Hold || stop.Kind == regionapi.Undo
	if !ordered && !resumed && stoppedBefore(o, release) {
		return o
	}
	mark(o, annotationStopAt, "")
	own := stopped(o) && was == "" && (!resumed || !repeatsStop(o))
	to := undoTarget(o, stop, has)
	if stop.Kind == regionapi.Undo && to == "" {
		stop.Kind = regionapi.Hold
	}
	switch {
	case stop.Kind == regionapi.Undo:
		o.Spec.Undo = to
	case stop.Kind == regionapi.Hold:
		if o.Spec.Hold = true; was == regionapi.Undo {
			o.Spec.Undo = ""
		}
	case own:
		stop.Kind = ""
	default:
		o.Spec.Hold, o.Spec.Undo = stop.Kind == regionapi.Wait, ""
	}
	mark(o, annotationStop, string(stop.Kind))

	if slices.ContainsFunc(s.Overrides, func(scope regionapi.Scope) bool { return scope.Covers(r) }) {
		o.Spec.Override = true
		mark(o, annotationOverride, "true")
	} else if o.Annotations[annotationOverride] != "" {
		o.Spec.Override = false
		mark(o, annotationOverride, "")
	}
	if o.Spec.Hold != before.Spec.Hold || o.Spec.Undo != before.Spec.Undo || (was == regionapi.Wait && stop.Kind != "") {
		if o.Spec.Reason = prose.Truncate(stop.Reason, 1000); stop.Kind == "" {
			o.Spec.Reason = "the parent lets it go on"
		}
	}
	return o
}

// takeRetry marks the parent's requests as passed on, and returns the entry for spec.retries if one of them is new.
func takeRetry(o *api.Rollout, r *regionapi.Rollout, s regionapi.Steering) (request map[string]metav1.Time) {
	for _, retry := range s.Retries {
		if at := retry.At.UTC().Format(time.RFC3339); retry.Covers(r) && at > o.Annotations[annotationRetry] {
			mark(o, annotationRetry, at)
			request = map[string]metav1.Time{api.RetryAll: {Time: retry.At}}
		}
	}
	return request
}

func mark(o *api.Rollout, annotation, value string) {
	if o.Annotations[annotation] = value; value == "" {
		delete(o.Annotations, annotation)
	}
}

func (r *Region) has(release regionapi.Release) bool {
	return release.Commit != "" && r.cfg.Catalog.Get(release.Name).Commit == release.Commit
}

// Prepare steers a rollout that is about to be created, so that no site gets content which the parent has stopped.
func (r *Region) Prepare(o *api.Rollout) {
	s, known := regionapi.Steering{}, false
	if order := r.order.Load(); order != nil {
		s, known = order.Steering[r.cfg.Catalog.Get(o.Spec.Release).Commit]
	}
	if !known { // the hub has restarted, or the parent has moved on since the pull
		s.Stops = []regionapi.Stop{{Kind: regionapi.Wait, Reason: "waits for the parent's order"}}
	}
	*o = *steer(o, new(describe(o, o.Spec.Apps)), s, o.Spec.Release, r.has)
}

// ParentRollouts returns regionapi.Steering.Rollouts for a commit, or nil.
func (r *Region) ParentRollouts(commit string) map[string]string {
	order := r.order.Load()
	if order == nil {
		return nil
	}
	return order.Steering[commit].Rollouts
}

func (r *Region) keepSteering(ctx context.Context) {
	tick := time.NewTicker(steerEvery)
	defer tick.Stop()
	logged := ""
	for loop.WaitUntil(ctx, r.steers, tick.C) {
		err := r.applySteering(ctx, r.currentOrder())
		if err != nil && err.Error() != logged && ctx.Err() == nil && !errors.Is(err, errStarting) && !apierrors.IsConflict(err) {
			logged = err.Error()
			r.cfg.Log.Warn("the parent's steering is not applied", "err", err)
		}
	}
}

// applySteering brings the active rollouts to what an order, which may be nil, says about their commit.
func (r *Region) applySteering(ctx context.Context, order *regionapi.Order) error {
	if order == nil {
		return nil
	}
	release, rollouts, err := r.active()
	s, known := order.Steering[release.Commit]
	if err != nil || !known {
		return err
	}
	// Oldest first, or a queued rollout could take over before its predecessor is undone.
	for _, one := range slices.Backward(rollouts) {
		before, o := one.object, steer(one.object, &one.Rollout, s, release.Name, r.has)
		retries := takeRetry(o, &one.Rollout, s)
		if objects.SameJSON(before.Spec, o.Spec) && maps.Equal(before.Annotations, o.Annotations) {
			continue
		}
		patch := patchTo(o)
		patch.Spec.Retries = retries
		if err := r.cfg.Objects.Patch(ctx, objects.Rollouts, o.Name, patch); err != nil {
			return fmt.Errorf("steer rollout %s: %w", o.Name, err)
		}
	}
	return nil
}

// steeringPatch is a merge patch, in which null removes an annotation.
type steeringPatch struct {
	Metadata struct {
		ResourceVersion string             `json:"resourceVersion"` // the cache may be behind
		Annotations     map[string]*string `json:"annotations"`
	} `json:"metadata"`
	Spec hubapi.Steering `json:"spec"`
}

func patchTo(o *api.Rollout) (patch steeringPatch) {
	patch.Spec = hubapi.Steering{Hold: &o.Spec.Hold, Undo: &o.Spec.Undo, Override: &o.Spec.Override, Reason: o.Spec.Reason}
	patch.Metadata.ResourceVersion, patch.Metadata.Annotations = o.ResourceVersion, map[string]*string{}
	for _, key := range []string{annotationStop, annotationStopAt, annotationOverride, annotationRetry} {
		if patch.Metadata.Annotations[key] = nil; metav1.HasAnnotation(o.ObjectMeta, key) {
			patch.Metadata.Annotations[key] = new(o.Annotations[key])
		}
	}
	return patch
}
