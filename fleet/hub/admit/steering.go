package admit

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// steeringFields are the fields of a rollout's spec by which users control it.
var steeringFields = []string{"hold", "promote", "undo", "override", "retries", "reason"}

// dropStaleReason removes the previous user's reason from a change that gives none of its own.
func dropStaleReason(old, updated *unstructured.Unstructured) {
	if changesAny(old, updated, steeringFields...) && !changesAny(old, updated, "reason") {
		unstructured.RemoveNestedField(updated.Object, "spec", "reason")
	}
}

// MaySteer returns the error with which a user's grants would refuse to give a rollout the spec next.
func (p *Plugin) MaySteer(ctx context.Context, scope access.Scope, r *api.Rollout, next api.RolloutSpec) error {
	steered := *r
	steered.Spec = next
	old, err := runtime.DefaultUnstructuredConverter.ToUnstructured(r)
	if err != nil {
		return err
	}
	updated, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&steered)
	if err != nil {
		return err
	}
	_, err = p.authorizeSteering(ctx, scope, &unstructured.Unstructured{Object: old}, &unstructured.Unstructured{Object: updated})
	return err
}

// maySteer returns an error if a user who is restricted to some sites would affect others by changing a rollout.
func (p *Plugin) maySteer(ctx context.Context, scope access.Scope, old, updated *unstructured.Unstructured) error {
	if !onlySteers(old, updated) {
		return fmt.Errorf("grants bind you to some sites: of a rollout you may change %v", steeringFields)
	}
	r, err := kinds.Decode[api.Rollout](updated)
	if err != nil {
		return err
	}
	// A rollout affects the sites that have its apps, or would get them from either of its releases. The main rollout
	// affects every site, because it sets the site's release.
	releases := []string{r.Spec.Release}
	if r.Spec.Undo != "" {
		releases = append(releases, r.Spec.Undo)
	}
	var apps []*repo.App
	var cohortsOfAll cohort.Set
	if r.Name != r.Spec.Release {
		for _, name := range releases {
			fleet, err := p.Catalog.Fleet(ctx, name)
			if err != nil {
				return err
			}
			cohorts, err := p.Catalog.Cohorts(ctx, name)
			if err != nil {
				return err
			}
			cohortsOfAll = append(cohortsOfAll, cohorts...)
			for _, app := range fleet.Apps {
				if slices.Contains(r.Spec.Apps, app.Name) {
					apps = append(apps, app)
				}
			}
		}
	}
	outside := false
	err = p.Sites.EachSeat(ctx, nil, func(s *sites.Seat) {
		if outside || scope.Allows(access.Operate, labels.Set(s.Labels)) {
			return
		}
		cohorts := cohortsOfAll.Of(s.Site, s.Labels)
		outside = r.Name == r.Spec.Release || r.Spec.Apps == nil || slices.ContainsFunc(s.Apps, func(a sites.ToldApp) bool { return slices.Contains(r.Spec.Apps, a.App) }) ||
			slices.ContainsFunc(apps, func(a *repo.App) bool { return a.Wants(s.Labels, cohorts) })
	})
	if err == nil && outside {
		err = errors.New("it is also for sites that your grants do not reach")
	}
	return err
}

// onlySteers reports whether two versions of a rollout differ only in steeringFields.
func onlySteers(old, updated *unstructured.Unstructured) bool {
	a, b := old.DeepCopy(), updated.DeepCopy()
	for _, o := range []*unstructured.Unstructured{a, b} {
		for _, field := range steeringFields {
			unstructured.RemoveNestedField(o.Object, "spec", field)
		}
		unstructured.RemoveNestedField(o.Object, "metadata", "annotations", assignment.AnnotationSteeredBy)
		if len(o.GetAnnotations()) == 0 {
			o.SetAnnotations(nil)
		}
		for _, field := range []string{"managedFields", "generation", "resourceVersion"} { // maintained by the API server
			unstructured.RemoveNestedField(o.Object, "metadata", field)
		}
		delete(o.Object, "status") // an update of the object does not store the status
	}
	return reflect.DeepEqual(a.Object, b.Object)
}
