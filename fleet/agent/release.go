package agent

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
)

// releaseInput is what the hub has sent for one release of an app.
type releaseInput struct {
	app    wire.App
	key    string // wantKey of app
	bundle *wire.Bundle
	// hidden are the values that no report may quote: the bundle's secrets, and what its chart has generated here.
	hidden []secrets.Value
}

// release is a bundle as this site applies it: rendered, with variables and secrets in place.
type release struct {
	Objects []wire.Manifest `json:"objects,omitempty"`
	Hooks   []wire.Hook     `json:"hooks,omitempty"`
}

// objects returns copies, because applying changes them.
func (r *release) objects() []*unstructured.Unstructured {
	all := make([]*unstructured.Unstructured, len(r.Objects))
	for i, o := range r.Objects {
		all[i] = (&unstructured.Unstructured{Object: o}).DeepCopy()
	}
	return all
}

func (r *release) hookRefs(c *cluster) (refs []ref) {
	for _, h := range r.Hooks {
		o := refOf(&unstructured.Unstructured{Object: h.Object}).object()
		c.place([]*unstructured.Unstructured{o})
		refs = append(refs, refOf(o))
	}
	return refs
}

// withoutHooks drops the objects that are hooks now from an inventory, which has them if an earlier bundle held them as
// ordinary objects. Pruning them would delete what a pre hook has just created.
func (r *release) withoutHooks(c *cluster, inventory, now []ref) []ref {
	hooks := r.hookRefs(c)
	return slices.DeleteFunc(inventory, func(o ref) bool { return slices.ContainsFunc(hooks, o.is) && !slices.ContainsFunc(now, o.is) })
}

// rules drops the health rules that name a hook's Job: the hook's own result counts, and its Job may be deleted.
func (r *release) rules(c *cluster, all []wire.HealthRule) []wire.HealthRule {
	hooks := r.hookRefs(c)
	return slices.DeleteFunc(c.guestRules(slices.Clone(all)), func(rule wire.HealthRule) bool {
		return rule.Job != nil && slices.ContainsFunc(hooks, ref{Group: "batch", Kind: "Job", Namespace: rule.Job.Namespace, Name: rule.Job.Name}.is)
	})
}

// releaseOf fills in variables and secrets. The indexes of hidden count the objects, then the hooks.
func (c *cluster) releaseOf(in *releaseInput, objects []wire.Manifest, hooks []wire.Hook, hidden []secrets.Value) (*release, error) {
	all := wire.Bundle{App: in.bundle.App, Variables: in.bundle.Variables, Objects: slices.Clone(objects)}
	if in.bundle.Chart != nil { // the hub has pinned all other objects
		all.Images = in.bundle.Images
	}
	for _, h := range hooks {
		all.Objects = append(all.Objects, h.Object)
	}
	filled, err := c.objectsOf(&all, in.app.Variables, hidden)
	if err != nil {
		return nil, err
	}
	rel := &release{Hooks: slices.Clone(hooks)}
	for i, o := range filled {
		if i >= len(objects) {
			rel.Hooks[i-len(objects)].Object = o.Object
		} else if !wire.UninstallHook(o.Object) {
			rel.Objects = append(rel.Objects, o.Object)
		}
	}
	c.adaptToHost(rel)
	return rel, nil
}

// makeRelease prepares a release for a new action, and stores what a later look cannot make again: a chart's output, which
// depends on the cluster, and the hooks, which a deletion needs when the bundle is gone.
func (w *worker) makeRelease(ctx context.Context, in *releaseInput, l *lifecycle) (rel *release, err error) {
	if in.bundle.Chart != nil {
		if rel, err = w.renderChart(ctx, in, l, forApply); err != nil {
			return nil, err
		}
		return rel, w.c.storeRelease(ctx, in, rel)
	}
	if rel, err = w.c.releaseOf(in, in.bundle.Objects, in.bundle.Hooks, in.hidden); err != nil || len(rel.Hooks) == 0 {
		return rel, err
	}
	return rel, w.c.storeRelease(ctx, in, &release{Hooks: rel.Hooks})
}

// loadRelease returns a release that the site has prepared before.
func (w *worker) loadRelease(ctx context.Context, in *releaseInput, l *lifecycle) (*release, error) {
	if in.bundle.Chart == nil {
		return w.c.releaseOf(in, in.bundle.Objects, in.bundle.Hooks, in.hidden)
	}
	rel, err := w.c.storedRelease(ctx, in.app.Name, in.key)
	if err != nil {
		return nil, err
	}
	if rel == nil {
		return w.makeRelease(ctx, in, l)
	}
	record, _, err := w.c.storedRecord(ctx, in.bundle.Chart)
	in.hide(record)
	return rel, err
}
