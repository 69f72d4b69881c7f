package admit

import (
	"context"
	"fmt"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// checkCurrent refuses an order that names an earlier metadata.generation than the rollout has. Every order and every
// halt raises the generation, and progress does not, which is why resourceVersion would not do. The API server resets
// the field only after admission.
func checkCurrent(ctx context.Context, old, updated *unstructured.Unstructured) error {
	given := updated.GetGeneration()
	if given == 0 || given == old.GetGeneration() || onlyHolds(ctx, old, updated) {
		return nil
	}
	r, err := kinds.Decode[api.Rollout](old)
	if err != nil {
		return err
	}
	return &apierrors.StatusError{ErrStatus: metav1.Status{
		Status: metav1.StatusFailure, Code: http.StatusConflict, Reason: metav1.StatusReasonConflict,
		Message: fmt.Sprintf("%s has changed since this order was prepared: %s; look at the rollout again, and repeat the order if it still applies",
			r.Name, lastOrder(r)),
	}}
}

// onlyHolds reports whether an order is a hold and nothing else. Holding a held rollout changes at most the reason, as
// a repeated promotion does, so only the request tells the two apart.
func onlyHolds(ctx context.Context, old, updated *unstructured.Unstructured) bool {
	hold, _, _ := unstructured.NestedBool(updated.Object, "spec", "hold") // the schema refuses other types
	requested, _ := ctx.Value(isHoldKey{}).(bool)
	return hold && (requested || changesAny(old, updated, "hold")) && !changesAny(old, updated, "promote", "undo", "override", "retries")
}

func lastOrder(r *api.Rollout) string {
	by, text := r.Annotations[assignment.AnnotationSteeredBy], "it was last steered"
	switch {
	case r.Spec.Undo != "":
		text = "it is undone"
	case r.Spec.Hold && by == "":
		text = "the hub has stopped it"
	case r.Spec.Hold:
		text = "it is held"
	case by == "":
		return "it has a new strategy or retry, or its halt has ended"
	}
	if by != "" {
		text += " by " + by
	}
	if r.Spec.Reason != "" {
		text += fmt.Sprintf(" (%q)", r.Spec.Reason)
	}
	return text
}

// takeConfirmation removes hubapi.AnnotationUndoAnyway and returns its value. Stored, it would confirm later orders too.
func takeConfirmation(updated *unstructured.Unstructured) (release string) {
	release = updated.GetAnnotations()[hubapi.AnnotationUndoAnyway]
	unstructured.RemoveNestedField(updated.Object, "metadata", "annotations", hubapi.AnnotationUndoAnyway)
	return release
}

// checkUndoTarget guards the target of an undo, which all sites get at once and without waves.
func (p *Plugin) checkUndoTarget(ctx context.Context, old, updated *unstructured.Unstructured, confirmed string) error {
	to, _, _ := unstructured.NestedString(updated.Object, "spec", "undo") // the schema refuses other types
	if to == "" || !changesAny(old, updated, "undo") || !p.Catalog.Has(to) {
		return nil
	}
	all, err := p.Rollouts.List(ctx)
	if err != nil {
		return err
	}
	ledger := assignment.New(all, "")
	r := ledger.Find(old.GetName())
	if r == nil {
		return nil
	}
	switch doubt, failed := ledger.DoubtUndo(r, to); {
	case failed && confirmed != to:
		return fmt.Errorf("%s, and an undo would send it to all sites at once: choose a release that worked, "+
			"or insist with `atoll fleet rollout undo %s --to %s --yes`", doubt, r.Name, to)
	case doubt != "":
		warnf(ctx, "%s; sites that never had it get it too, without waves", doubt)
	}
	return nil
}
