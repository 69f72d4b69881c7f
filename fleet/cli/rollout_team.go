package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// On a hub before 0.5, the rollouts of anybody's push replace those before. A team's commands follow its rollout through
// other people's releases, so that the name which its own push printed keeps working.

// followRollout returns the rollout that now stands for a team's, and any other rollout as it is. A push of the team
// itself ends the chain, because the content may differ from there on.
func followRollout(ctx context.Context, h *hubclient.Client, name string) (*api.Rollout, error) {
	r, err := h.Rollout(ctx, name)
	if err != nil || r.Labels[api.LabelTeam] == "" || r.Annotations[hubapi.AnnotationChange] != "" {
		return r, err
	}
	team := r.Labels[api.LabelTeam]
	all, err := h.Rollouts(ctx, api.LabelTeam+"="+team)
	if err != nil {
		return nil, err
	}
	later := slices.DeleteFunc(all, func(o api.Rollout) bool {
		return o.Spec.Release <= r.Spec.Release || !slices.Equal(o.Spec.Apps, r.Spec.Apps)
	})
	if len(later) == 0 {
		return r, nil
	}
	sources, err := h.Sources(ctx)
	if err != nil || slices.ContainsFunc(sources, func(s api.Source) bool { return s.Name == team && s.Status.Release > r.Spec.Release }) {
		return r, err
	}
	for i := range later {
		if later[i].Spec.Release > r.Spec.Release {
			r = &later[i]
		}
	}
	return r, nil
}

// rolloutToSteer is rolloutNow that also finds a team's rollout under its newest name, and reopens a finished one for
// an undo.
func rolloutToSteer(ctx context.Context, log io.Writer, h *hubclient.Client, name, verb string) (*api.Rollout, []api.Rollout, error) {
	r, err := followRollout(ctx, h, name)
	if err != nil {
		return nil, nil, err
	}
	current := r.Name
	if verb == "undo" && r.Labels[api.LabelTeam] != "" && r.Status.State == api.RolloutDone && r.Annotations[hubapi.AnnotationChange] == "" {
		if current, err = h.Reopen(ctx, r.Name); err != nil {
			return nil, nil, err
		}
	}
	if _, app := api.SplitRolloutName(name); current != name && r.Annotations[hubapi.AnnotationChange] != "" {
		successor := r.Status.Replaced[app]
		if successor == name { // the rollout exists, and is hidden from this user
			return nil, nil, remedy.Wrap(fmt.Errorf("%s comes from a push of the platform", name), "ask the platform team to steer it")
		}
		if successor != "" {
			return nil, nil, remedy.Wrap(fmt.Errorf("%s is superseded by a newer release", name), "%s now belongs to %s", app, successor)
		}
		fmt.Fprintf(log, "%s is rollout %s, which has %s\n", name, current, strings.Join(r.OwnApps(), ", "))
	} else if current != name {
		fmt.Fprintf(log, "%s continues as %s\n", name, current)
	}
	for range 30 { // the hub names the target of an undo in the first status of a new rollout
		if r, err = h.Rollout(ctx, current); err != nil || current == name || r.Status.State != "" || !retry.Sleep(ctx, watchEvery) {
			break
		}
	}
	return rolloutNow(ctx, h, current)
}
