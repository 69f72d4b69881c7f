package hub

import (
	"context"
	"math"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/cohort"
)

// recountEvery is how often cohorts are counted at most, however many sites change.
const recountEvery = time.Second

// recountCohorts is told that a site came, went or has other labels, or that there is a new release.
func (r *releases) recountCohorts() {
	select {
	case r.recounts <- struct{}{}:
	default:
	}
}

// followCohorts keeps the status of cohorts true until ctx ends.
func (r *releases) followCohorts(ctx context.Context, ready func()) error {
	ctl, err := objects.NewController[*api.Cohort, *api.CohortList](r.p.objects, r.p.log, "Cohort", objects.Cohorts.Resource)
	if err != nil {
		return err
	}
	write := func(ctx context.Context, name string, o *api.Cohort) error {
		if o == nil {
			return nil
		}
		status, err := r.cohortStatus(ctx, cohort.New(name, o.Spec))
		if err != nil || status == o.Status {
			return err
		}
		o = o.DeepCopy()
		o.Status = status
		if _, err = ctl.UpdateStatus(o); apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
			return nil // that change comes next
		}
		return err
	}
	return ctl.Run(ctx, write, func() error {
		ready()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-r.recounts:
			}
			for _, name := range ctl.Informer().GetStore().ListKeys() {
				ctl.EnqueueAfter(name, recountEvery) // one that waits already is not added again
			}
		}
	})
}

// cohortStatus counts the sites of a cohort, in memory, and compares it with what the newest release was made with.
func (r *releases) cohortStatus(ctx context.Context, c cohort.Cohort) (api.CohortStatus, error) {
	released, err := r.cohortsAt(ctx, r.newestBefore(math.MaxInt64))
	if err != nil {
		return api.CohortStatus{}, err
	}
	status := api.CohortStatus{State: "Released"}
	switch {
	case c.Invalid != nil:
		status.State, status.Message = "Invalid", c.Invalid.Error()
	case !slices.ContainsFunc(released, func(was cohort.Cohort) bool { return was.Name == c.Name && objects.SameJSON(was.Spec, c.Spec) }):
		status.State, status.Message = "Pending", "takes effect with the next release: push a commit, an empty one will do"
	}
	all, _ := r.p.sites.AllRemembered()
	for _, s := range all {
		if c.Has(s.Name, s.Labels) {
			status.Sites++
		}
	}
	return status, nil
}
