package worker

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/internal/retention"
)

// planPruning decides what happens to the objects that have left an app. It starts from plan, and corrects that by what
// only the live objects can tell. later lists the objects that another app has yet to take over, and the Jobs that a
// search leaves alone. users are further workloads that remain, and whatever their pods need is kept too.
func (w *Worker) planPruning(ctx context.Context, app string, old, now []cluster.Ref, guards wire.Guards, removed bool,
	users ...wire.Manifest,
) (p pruning, later []cluster.Ref, err error) {
	mine, later, err := w.handOver(ctx, app, old, now)
	if err != nil {
		return p, nil, err
	}
	s := w.stateOf(app)
	undone := s.placement.undoes
	guards = s.searchGuards(guards)
	if undone != nil {
		guards, removed = rollbackGuards(), false
	}
	guardOf := guardedTeam(app, old)
	// The app holds a team's bounds, so a deletion revokes something. That must not be held back by a limit, and must
	// not delete a namespace.
	if guardOf != "" {
		guards.AllowDelete, guards.MaxDeletePercent = nil, 100
	}
	p = plan(mine, now, guards, removed)
	p.removed, p.had, p.steps = s.teardown.key == "", old, map[cluster.Ref]apply.DeletionStep{}
	p.live = map[cluster.Ref]wire.Manifest{}
	left := slices.Concat(p.keep, p.delete)
	live := make([]*unstructured.Unstructured, len(left))
	for i, r := range left {
		live[i] = r.Object()
	}
	exists := make([]bool, len(left))
	err = apply.EachObject(ctx, live, func(ctx context.Context, i int, o *unstructured.Unstructured) error {
		found, err := w.c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err == nil && found != nil && found.GetLabels()[takeover.LabelApp] == app {
			exists[i], o.Object = true, found.Object
		}
		return err
	})
	if err != nil {
		return p, nil, fmt.Errorf("read what left the app: %w", err)
	}
	guarded := len(p.keep)
	p.keep = nil
	var kept, leaving []wire.Manifest
	var candidates, doomed []cluster.Ref
	cascade, strict, owner := w.c.Cascade(guards), w.c.Cascade(wire.Guards{}), w.clientOf(app).Team
	for i, r := range left {
		stays := i < guarded || cluster.Marked(cluster.NeverDeleted, live[i]) || cluster.Marked(cluster.LeftAlone, live[i])
		dependents := cascade
		// The object was not applied by this team, so the team's allowDelete does not cover it.
		if owner != "" && live[i].GetLabels()[api.LabelTeam] != owner {
			dependents, stays = strict, stays || wire.Guards{}.Keeps(r.Wire(), false) != ""
		}
		if exists[i] && !stays {
			if _, stays, err = dependents.Takes(ctx, live[i]); err != nil {
				return p, nil, err
			}
		}
		switch {
		case !exists[i]:
		case live[i].GetDeletionTimestamp() != nil:
			p.terminating = append(p.terminating, live[i])
		case s.tentative() && !s.placement.redoesJobs && runsOnce(live[i]):
			later, kept = append(later, r), append(kept, live[i].Object)
		case stays:
			p.keep, kept = append(p.keep, r), append(kept, live[i].Object)
		case predates(live[i], undone):
			p.keep, kept = append(p.keep, r), append(kept, live[i].Object)
		default:
			candidates, leaving = append(candidates, r), append(leaving, live[i].Object)
			p.steps[r], p.live[r] = apply.StepOf(live[i]), live[i].Object
		}
	}
	needed := retention.Needed(append(kept, users...), leaving, removed)
	for i, r := range candidates {
		if _, stays := needed[i]; stays {
			p.keep = append(p.keep, r)
		} else {
			doomed = append(doomed, r)
		}
	}
	p.delete = nil
	survivors := slices.Concat(p.keep, later, now)
	for _, r := range doomed {
		if containsAny(w.c, r, survivors) {
			p.keep = append(p.keep, r)
		} else {
			p.delete = append(p.delete, r)
		}
	}
	unasked := slices.DeleteFunc(slices.Clone(p.delete), func(r cluster.Ref) bool { return slices.ContainsFunc(s.inUse, r.Is) })
	p.held = guards.Holds(len(unasked), len(mine)-len(p.delete)+len(unasked), removed)
	if p.guardOf = guardOf; guardOf != "" {
		err = w.keepLimits(app, &p)
	}
	return p, later, err
}

// containsAny reports whether deleting a Namespace or a CustomResourceDefinition would delete one of the objects too.
func containsAny(c *cluster.Cluster, container cluster.Ref, objects []cluster.Ref) bool {
	switch container.GroupKind() {
	case "/Namespace":
		return slices.ContainsFunc(objects, func(r cluster.Ref) bool { return r.Namespace == container.Name })
	case "apiextensions.k8s.io/CustomResourceDefinition":
		plural, group, _ := strings.Cut(container.Name, ".")
		return slices.ContainsFunc(objects, func(r cluster.Ref) bool {
			if r.Group != group {
				return false
			}
			mapping, err := c.Mapper.RESTMapping(r.GVK().GroupKind())
			return err != nil || mapping.Resource.Resource == plural // in doubt the definition stays
		})
	}
	return false
}

// withKept adds what a rollback has kept to the reason for the rollback. The end of a long status is cut off, and a
// kept snapshot may be the only way back to the data. So the reason is shortened if need be.
func withKept(reason, kept string) string {
	if room := max(wire.MaxText-len(kept)-len("...; "), wire.MaxText/2); kept != "" && len(reason) > room {
		reason = strings.ToValidUTF8(reason[:room], "") + "..."
	}
	return message.Join(reason, kept)
}
