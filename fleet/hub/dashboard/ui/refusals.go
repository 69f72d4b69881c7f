package ui

import (
	"cmp"
	"context"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

// Refusals says why a user may not take some steps of a rollout, by the rules that admission applies to the request.
func (b *Backend) Refusals(ctx context.Context, token, name string) (map[string]string, error) {
	who, err := b.userOf(ctx, token)
	if err != nil {
		return nil, err
	}
	scope, r := b.cfg.Gate.Scope(who), cached[*api.Rollout](b.board)[name]
	if r == nil || !scope.SeesTeam(r.Labels[api.LabelTeam]) {
		return nil, dashboard.ErrNotFound
	}
	view, reasons := rolloutView(r), map[string]string{}
	for _, step := range view.Steps() {
		if scope.Bounded() {
			err = b.cfg.MaySteer(ctx, scope, r, specAfter(r, step))
		} else {
			err = b.cfg.Gate.May(ctx, who, "patch", "rollouts", name)
		}
		if err != nil {
			reasons[step] = err.Error()
		}
	}
	return reasons, nil
}

// specAfter returns a rollout's spec after a step, as far as rights depend on it. An undo has its default target.
func specAfter(r *api.Rollout, step string) api.RolloutSpec {
	spec := r.Spec
	switch step {
	case dashboard.StepHold:
		spec.Hold = true
	case dashboard.StepResume:
		spec.Hold, spec.Undo = false, ""
	case dashboard.StepPromote:
		spec.Promote = r.Status.Wave + 1
	case dashboard.StepUndo:
		spec.Undo = cmp.Or(r.Status.DefaultUndo(), spec.Undo)
	}
	return spec
}
