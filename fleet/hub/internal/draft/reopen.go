package draft

import (
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/pkg/remedy"
)

// Reopen drafts a rollout of the newest release that stands for done, a team's finished rollout of an older release.
// Only the newest release's rollouts can be undone, and with many teams a release is the newest only for minutes.
// past is arranged, and the members of done are loaded.
func Reopen(past []*history.Rollout, done *history.Rollout) (*api.Rollout, history.Membership, error) {
	catchAll := past[slices.IndexFunc(past, (*history.Rollout).IsCatchAll)]
	changedSince := func(app string) bool {
		return !slices.Contains(catchAll.TeamApps, app) || slices.ContainsFunc(past, func(r *history.Rollout) bool {
			return r.Number > done.Number && slices.Contains(r.Spec.Apps, app)
		})
	}
	switch {
	case done.Team == "" || done.Status.State != rollout.Done || done.Policy.Stopped():
		return nil, history.Membership{}, remedy.Wrap(fmt.Errorf("%s is not a team's finished rollout", done.Name), "push a revert")
	case done.Previous == "":
		return nil, history.Membership{}, remedy.Wrap(fmt.Errorf("no release was approved before %s", done.Name), "push a revert")
	case slices.ContainsFunc(done.Spec.Apps, changedSince):
		return nil, history.Membership{}, remedy.Wrap(fmt.Errorf("the apps of %s were removed, or have a later rollout", done.Name),
			"undo that rollout, or push a revert")
	}
	// Every site was approved to have the content, so the rollout needs no waves.
	d := &Draft{Apps: done.Spec.Apps, owner: done.Team, teamSteers: true, changed: maps.Clone(done.Changed)}
	o := d.Object(catchAll.Spec.Release)
	o.Annotations = map[string]string{history.AnnotationPrevious: done.Previous}
	return o, d.Membership(), nil
}
