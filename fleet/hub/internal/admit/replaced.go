package admit

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/hub/internal/history"
)

// changesAny reports whether two versions of a rollout differ in one of some fields of the spec.
func changesAny(old, updated *unstructured.Unstructured, fields ...string) bool {
	return slices.ContainsFunc(fields, func(name string) bool {
		was, _, _ := unstructured.NestedFieldNoCopy(old.Object, "spec", name) // nil if the field is absent
		is, _, _ := unstructured.NestedFieldNoCopy(updated.Object, "spec", name)
		return !reflect.DeepEqual(was, is)
	})
}

// checkEffect refuses steering that no site would follow. Clients before 0.5 and kubectl cannot tell that themselves.
func (p *Plugin) checkEffect(ctx context.Context, old, updated *unstructured.Unstructured) error {
	if old.GetAnnotations()[history.AnnotationChange] != updated.GetAnnotations()[history.AnnotationChange] {
		return fmt.Errorf("the annotation %s is the hub's own record: leave it as it is", history.AnnotationChange)
	}
	if !changesAny(old, updated, "hold", "promote", "undo", "override", "retries") {
		return nil
	}
	all, err := p.Rollouts.List(ctx)
	if err != nil {
		return err
	}
	h := history.New(all, "")
	switch r := h.Find(old.GetName()); {
	case r == nil, r.Change == nil && r.Spec.Release == h.Newest(): // about to be completed or adopted
	case r.IsEmpty() && r.Change.Site != "":
		return fmt.Errorf("release %s only edits site %s, which applies at once: push a revert", r.Spec.Release, r.Change.Site)
	case r.IsEmpty() && !r.IsActive():
		return fmt.Errorf("%s has no apps: `atoll fleet rollout list` shows the rollout of each change", r.Name)
	case !r.IsActive():
		return fmt.Errorf("%s is superseded: %s, so no site would follow; steer that instead, or push a revert", r.Name, h.TakenOver(r))
	case r.Queued() && changesAny(old, updated, "promote"):
		return fmt.Errorf("%s is queued, so no site has tried its first wave: hold the rollout before it to start it now", r.Name)
	}
	return nil
}
