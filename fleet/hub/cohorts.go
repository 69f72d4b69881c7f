package hub

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/client-go/dynamic"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/sites"
)

// A release keeps the cohorts that it was made with. One edit of a cohort may give an app to thousands of shops, or take it from them: so it waits for
// the next release, whose plan shows it and whose waves bring it.

// kindCohorts is a row for each release: an api.CohortSpec by name.
const kindCohorts sites.Kind = "cohorts"

// Cohorts are all cohorts as they were at one time.
type Cohorts = cohort.Set

// ReadCohorts returns the cohorts that a hub would make a release with now.
func ReadCohorts(ctx context.Context, client dynamic.Interface) (Cohorts, error) {
	return cohort.Read(ctx, client)
}

func (r *releases) cohortsNow(ctx context.Context) (Cohorts, error) {
	client := r.p.objects
	return ReadCohorts(ctx, client)
}

// cohortsAt returns the cohorts of a release.
func (r *releases) cohortsAt(ctx context.Context, release string) (Cohorts, error) {
	body, err := r.p.sites.Object(ctx, kindCohorts, release)
	if errors.Is(err, sites.ErrNotFound) {
		return r.cohortsNow(ctx) // there is none yet, or a hub of before made it
	}
	var specs map[string]api.CohortSpec
	if err == nil {
		err = json.Unmarshal(body, &specs)
	}
	if err != nil {
		return nil, fmt.Errorf("look up the cohorts of %s: %w", release, err)
	}
	var all Cohorts
	for name, spec := range specs {
		all = append(all, cohort.New(name, spec))
	}
	return all, nil
}

// noteCohorts notes the cohorts of a release, before there is one of that name. Where the name is taken, what is noted stays.
func (r *releases) noteCohorts(ctx context.Context, release string, all Cohorts) error {
	specs := map[string]api.CohortSpec{}
	for _, c := range all {
		specs[c.Name] = c.Spec
	}
	err := r.p.sites.ChangeObject(ctx, kindCohorts, release, func(old []byte) ([]byte, error) {
		if old != nil {
			return old, nil
		}
		return json.Marshal(specs)
	})
	if err != nil {
		return fmt.Errorf("note the cohorts of %s: %w", release, err)
	}
	return nil
}

// Validate implements admission.ValidationInterface. It checks keys and values of a cohort's selector, whose number has no bound, as a CEL rule would need.
func (steering) Validate(_ context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	o, ok := a.GetObject().(*unstructured.Unstructured)
	if !ok || a.GetResource() != objects.Cohorts || a.GetSubresource() != "" {
		return nil
	}
	var c api.Cohort
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &c); err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	if errs := metavalidation.ValidateLabelSelector(&c.Spec.Selector, metavalidation.LabelSelectorValidationOptions{}, field.NewPath("spec", "selector")); len(errs) > 0 {
		return apierrors.NewInvalid(a.GetKind().GroupKind(), c.Name, errs)
	}
	return nil
}
