package release

import (
	"context"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/controller"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/internal/loop"
)

// minRecountInterval limits how often cohorts are counted, however many sites change.
const minRecountInterval = time.Second

// RecountCohorts is called when a site is added, deleted or relabelled, or when there is a new release.
func (p *Publisher) RecountCohorts() {
	loop.Wake(p.recounts)
}

// RunCohorts keeps the status of Cohort objects up to date until ctx ends. Only the leader runs it.
func (p *Publisher) RunCohorts(ctx context.Context, ready func()) error {
	ctl, err := controller.New[*api.Cohort, *api.CohortList](p.cfg.Objects.Config(), p.cfg.Log)
	if err != nil {
		return err
	}
	write := func(ctx context.Context, name string, o *api.Cohort) error {
		if o == nil {
			return nil
		}
		status, err := p.cohortStatus(ctx, cohort.New(name, o.Spec))
		if err != nil || status == o.Status {
			return err
		}
		o = o.DeepCopy()
		o.Status = status
		if _, err = ctl.UpdateStatus(o); apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
			return nil // the newer change is handled next
		}
		return err
	}
	return ctl.Run(ctx, write, func() error {
		ready()
		for {
			if !loop.Wait(ctx, p.recounts) {
				return nil
			}
			for _, name := range ctl.Informer().GetStore().ListKeys() {
				ctl.EnqueueAfter(name, minRecountInterval) // a queued name is not added twice
			}
		}
	})
}

// cohortStatus counts a cohort's sites and compares its spec with the one in the newest release.
func (p *Publisher) cohortStatus(ctx context.Context, c cohort.Cohort) (api.CohortStatus, error) {
	released, err := p.cfg.Catalog.Cohorts(ctx, p.cfg.Catalog.Newest())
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
	all, _ := p.cfg.Sites.AllRemembered()
	for _, s := range all {
		if c.Has(s.Name, s.Labels) {
			status.Sites++
		}
	}
	return status, nil
}
