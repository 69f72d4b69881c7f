package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// clientOf returns the client for the release that an app applies or has applied. Only that app's reconcile may call
// it.
func (w *Worker) clientOf(app string) *cluster.Cluster {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.apps[app]; s != nil && s.c != nil {
		return s.c
	}
	return w.c
}

// actFor chooses the client for a bundle, and waits until the API server confines that client.
func (w *Worker) actFor(ctx context.Context, b *wire.Bundle, s *appState) error {
	if b.Team != "" && (b.Namespace != nil || b.Progress.IgnoreVerdict) {
		return errors.New("a team's app cannot create or label a namespace, or ignore the verdict")
	}
	c, err := w.c.As(b.Team, b.App)
	if err != nil {
		return err
	}
	s.c = c
	return apply.AwaitTeam(ctx, c)
}

// checkReach fails if a team may not even read one of the objects. The agent prunes the objects in an inventory with
// its own rights, so a team could delete any object by getting it recorded. This check therefore runs before the record
// is written.
func checkReach(ctx context.Context, c *cluster.Cluster, objects ...*unstructured.Unstructured) error {
	if c.Team == "" {
		return nil
	}
	return apply.EachObject(ctx, objects, func(ctx context.Context, _ int, o *unstructured.Unstructured) error {
		_, err := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		return err
	})
}

// prepareGuard completes a team's guard with the site's pod ranges, and puts its limits into force. It does nothing for
// other apps.
func (w *Worker) prepareGuard(ctx context.Context, rel *releases.Release, objects []*unstructured.Unstructured, s *appState) (remarks []string, err error) {
	if s.isGuard = false; s.c.Team != "" {
		return nil, nil
	}
	t, err := team.Guarded(rel.Objects...)
	if t == nil {
		return nil, err
	}
	ranges, err := apply.PodRanges(ctx, w.c)
	if err != nil {
		return nil, err
	}
	// After an error below, the next reconcile applies the app in full.
	s.isGuard, s.podRanges, s.verified = true, ranges, time.Time{}
	closed := apply.AllowOutside(objects, ranges)
	pods, err := apply.Confine(ctx, w.c, t, objects)
	return slices.DeleteFunc([]string{closed, pods}, func(remark string) bool { return remark == "" }), err
}

// guardOutdated reports whether a node has joined or left since a guard was applied.
func (w *Worker) guardOutdated(ctx context.Context, s *appState) bool {
	if !s.isGuard {
		return false
	}
	ranges, err := apply.PodRanges(ctx, w.c)
	return err == nil && !slices.Equal(ranges, s.podRanges)
}

// guardedTeam returns the team whose guard an app is, by the app's objects, or "".
func guardedTeam(app string, objects []cluster.Ref) string {
	name, isGuard := strings.CutPrefix(app, team.GuardApp(""))
	if !isGuard || !slices.ContainsFunc(objects, func(r cluster.Ref) bool { return isTeamPolicy(r) && r.Name == team.PolicyName(name) }) {
		return ""
	}
	return name
}

func isTeamPolicy(r cluster.Ref) bool { return r.Group == "admissionregistration.k8s.io" }

// guardUser names an app that is, or may be rolled back to, an app of the team that a guard confines; else "".
func (w *Worker) guardUser(ctx context.Context, guard records.Inventory) (string, error) {
	name := guardedTeam(guard.App, guard.Objects)
	if name == "" || guard.Removed {
		return "", nil
	}
	apps, err := records.Inventories(ctx, w.cfg.KV)
	if err != nil {
		return "", err
	}
	for _, app := range apps {
		inv, _, err := records.ReadInventory(ctx, w.cfg.KV, app)
		if inv.Suspended {
			continue
		}
		if err != nil || (inv.Team == name && !inv.Removed) {
			return app, err
		}
		trial, err := records.ReadTrial(ctx, w.cfg.KV, app)
		if err != nil {
			return "", err
		}
		for _, a := range []*wire.App{trial.Good, trial.Before, trial.Fallback} {
			if a == nil {
				continue
			}
			if b, err := w.depot.Bundle(a.Bundle); err == nil && b.Team == name {
				return app, nil
			}
		}
	}
	return "", nil
}

// keepLimits keeps the quota, the isolation and the policy of a namespace that a team has lost: whatever the team has
// left there may still run. The limits go only where a platform app has workloads, and so has taken the namespace back.
func (w *Worker) keepLimits(app string, p *pruning) error {
	held, err := w.heldBy(app, func(b *wire.Bundle) bool { return b.Team == "" })
	if err != nil {
		return err
	}
	abandoned := map[string]bool{}
	for _, r := range p.keep {
		if r.GroupKind() == "/Namespace" {
			abandoned[r.Name] = true
		}
	}
	for r := range held {
		if r.HasPods() {
			delete(abandoned, r.Namespace)
		}
	}
	p.delete = slices.DeleteFunc(p.delete, func(r cluster.Ref) bool {
		stays := (abandoned[r.Namespace] && r.Name == team.ObjectName) || (isTeamPolicy(r) && len(abandoned) > 0)
		if stays {
			p.keep = append(p.keep, r)
		}
		return stays
	})
	return nil
}

// releaseNamespaces removes a team's labels from the namespaces whose quota a guard has deleted.
func (w *Worker) releaseNamespaces(ctx context.Context, name string, deleted []cluster.Ref) error {
	for _, r := range deleted {
		if r.Kind != "ResourceQuota" {
			continue
		}
		var namespace corev1.Namespace
		err := w.c.Client.Get(ctx, client.ObjectKey{Name: r.Namespace}, &namespace)
		if err == nil && namespace.Labels[api.LabelTeam] == name {
			for key := range team.NamespaceLabels(name) {
				delete(namespace.Labels, key)
			}
			err = w.c.Client.Update(ctx, &namespace)
		}
		if client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("release namespace %s: %w", r.Namespace, err)
		}
	}
	return nil
}

// reapplyOthers has all other apps applied in full after a guard has changed. A team's app that no longer fits its bounds
// then says so at once, and a platform app gets its namespace back.
func (w *Worker) reapplyOthers(guard string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, s := range w.apps {
		if name != guard {
			s.stale.Store(true)
			w.queue.Add(name)
		}
	}
}

// uninstallAs gives a removal the hooks of its stored release, and their client. The hooks of a team run only where the
// team still has its namespace: a revoked team runs nothing more, and cannot delay its revocation.
func (w *Worker) uninstallAs(ctx context.Context, r *hookRun, rel *releases.Release) (err error) {
	r.hooks = rel.Hooks
	if rel.Team == "" {
		return nil
	}
	t := releases.TeamOf(w.depot, rel.Team)
	if t == nil || slices.ContainsFunc(rel.HookRefs(w.c), func(h cluster.Ref) bool { return !slices.Contains(t.Spec.Namespaces, h.Namespace) }) {
		r.hooks = nil
	}
	if r.c, err = w.c.As(rel.Team, r.app); err != nil || len(r.hooks) == 0 {
		return err
	}
	return apply.AwaitTeam(ctx, r.c)
}
