// Package releases turns a bundle into a site's objects and hooks, with variables, secrets and charts resolved.
// Rendered charts are stored in Secrets, so that a rollback returns to what ran.
package releases

import (
	"context"
	"fmt"
	"slices"

	"github.com/fluxcd/pkg/ssa/normalize"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/fleet/secrets"
)

// Input is what the hub has sent for one release of an app.
type Input struct {
	App    wire.App
	Key    string // App.Key of app
	Bundle *wire.Bundle
	// Hidden are the values that no report may quote: the app's secrets, and what its chart has generated here.
	Hidden []secrets.Value
}

// TimeZone returns the site's zone, or "" if the bundle does not ask for it.
func (in *Input) TimeZone() string {
	values, _ := wire.Resolve(in.Bundle.Variables, in.App.Variables) // Of has reported any error
	zone, _ := values["timezone"].(string)
	return zone
}

// Release is a bundle as this site applies it: rendered, with variables and secrets in place.
type Release struct {
	Objects []wire.Manifest `json:"objects,omitempty"`
	Hooks   []wire.Hook     `json:"hooks,omitempty"`
	Team    string          `json:"team,omitempty"` // as in the bundle; set only for a stored release
}

// Unstructured returns copies, because applying changes them.
func (r *Release) Unstructured() []*unstructured.Unstructured {
	all := make([]*unstructured.Unstructured, len(r.Objects))
	for i, o := range r.Objects {
		all[i] = (&unstructured.Unstructured{Object: o}).DeepCopy()
	}
	return all
}

func (r *Release) HookRefs(c *cluster.Cluster) (refs []cluster.Ref) {
	for _, h := range r.Hooks {
		o := cluster.RefOf(&unstructured.Unstructured{Object: h.Object}).Object()
		c.Place([]*unstructured.Unstructured{o})
		refs = append(refs, cluster.RefOf(o))
	}
	return refs
}

// WithoutHooks drops the objects that are hooks now from an inventory, which has them if an earlier bundle held them as
// ordinary objects. Pruning them would delete what a pre hook has just created.
func (r *Release) WithoutHooks(c *cluster.Cluster, inventory, now []cluster.Ref) []cluster.Ref {
	hooks := r.HookRefs(c)
	return slices.DeleteFunc(inventory, func(o cluster.Ref) bool { return slices.ContainsFunc(hooks, o.Is) && !slices.ContainsFunc(now, o.Is) })
}

// Rules drops the health rules that name a hook's Job: the hook's own result counts, and its Job may be deleted.
func (r *Release) Rules(c *cluster.Cluster, all []wire.HealthRule) []wire.HealthRule {
	hooks := r.HookRefs(c)
	return slices.DeleteFunc(guestRules(c, slices.Clone(all)), func(rule wire.HealthRule) bool {
		return rule.Job != nil && slices.ContainsFunc(hooks, cluster.Ref{Group: "batch", Kind: "Job", Namespace: rule.Job.Namespace, Name: rule.Job.Name}.Is)
	})
}

// Of fills in variables and secrets. The indexes of hidden count the objects, then the hooks.
func Of(c *cluster.Cluster, in *Input, objects []wire.Manifest, hooks []wire.Hook, hidden []secrets.Value) (*Release, error) {
	guard, err := guestGuard(c, objects)
	if err != nil {
		return nil, err
	}
	if guard != nil {
		objects = guard
	}
	variables, err := in.Variables()
	if err != nil {
		return nil, err
	}
	all := wire.Bundle{App: in.Bundle.App, Objects: slices.Clone(objects)}
	if in.Bundle.Chart != nil { // the hub has pinned all other objects
		all.Images = in.Bundle.Images
	}
	for _, h := range hooks {
		all.Objects = append(all.Objects, h.Object)
	}
	filled, err := objectsOf(c, &all, variables, hidden)
	if err != nil {
		return nil, err
	}
	rel := &Release{Hooks: slices.Clone(hooks)}
	for i, o := range filled {
		if i >= len(objects) {
			rel.Hooks[i-len(objects)].Object = o.Object
		} else if !wire.UninstallHook(o.Object) {
			rel.Objects = append(rel.Objects, o.Object)
		}
	}
	if guard == nil {
		adaptToHost(c, rel)
	}
	return rel, nil
}

// Make prepares a release for a new action, and stores what a later look cannot make again: a chart's output, which
// depends on the cluster, and the hooks, which a deletion needs when the bundle is gone.
func Make(ctx context.Context, c *cluster.Cluster, in *Input, l *records.Lifecycle) (rel *Release, err error) {
	if in.Bundle.Chart != nil {
		if rel, err = RenderChart(ctx, c, in, l, ForApply); err != nil {
			return nil, err
		}
		return rel, storeRelease(ctx, c, in, rel)
	}
	if rel, err = Of(c, in, in.Bundle.Objects, in.Bundle.Hooks, in.Hidden); err != nil || len(rel.Hooks) == 0 {
		return rel, err
	}
	return rel, storeRelease(ctx, c, in, &Release{Hooks: rel.Hooks})
}

// Load returns a release that the site has prepared before.
func Load(ctx context.Context, c *cluster.Cluster, in *Input, l *records.Lifecycle) (*Release, error) {
	if in.Bundle.Chart == nil {
		return Of(c, in, in.Bundle.Objects, in.Bundle.Hooks, in.Hidden)
	}
	rel, err := Stored(ctx, c, in.App.Name, in.Key)
	if err != nil {
		return nil, err
	}
	if rel == nil {
		return Make(ctx, c, in, l)
	}
	record, _, err := storedRecord(ctx, c, in.Bundle.Chart)
	in.hide(record)
	return rel, err
}

// objectsOf fills in the variables of a bundle and returns its objects as they are applied.
func objectsOf(c *cluster.Cluster, b *wire.Bundle, variables Variables, hidden []secrets.Value) ([]*unstructured.Unstructured, error) {
	out := make([]*unstructured.Unstructured, 0, len(b.Objects))
	for i, content := range b.Objects {
		if err := variables.Fill(content); err != nil {
			return nil, err
		}
		if secrets.IsEncrypted(content) {
			// After variables were filled in: a password may look like one.
			if err := secrets.Put(content, secrets.OfObject(hidden, i)); err != nil {
				return nil, fmt.Errorf("object %d of the bundle: %w", i+1, err)
			}
		}
		wire.PinImages(content, b.Images)
		cluster.PlainNumbers(content)
		o := &unstructured.Unstructured{Object: content}
		// Server-side apply never removes a key that came as stringData. Other kinds stay as written: the round trip
		// through their Go types would add empty fields.
		if cluster.RefOf(o).GroupKind() == "/Secret" {
			if err := normalize.Unstructured(o); err != nil {
				return nil, fmt.Errorf("%s: %w", cluster.RefOf(o), err)
			}
		}
		unstructured.RemoveNestedField(o.Object, "status")
		unstructured.RemoveNestedField(o.Object, "metadata", "creationTimestamp")
		labels := o.GetLabels()
		if labels == nil {
			labels = map[string]string{}
		}
		labels[takeover.LabelApp] = b.App
		if c.Team != "" { // the admission policy lets a team change only the objects of apps that have this label
			labels[api.LabelTeam] = c.Team
		}
		o.SetLabels(labels)
		if err := apply.MarkRun(o); err != nil {
			return nil, err
		}
		out = append(out, o)
	}
	return out, nil
}

// RefsOf names the objects of a bundle. Names that cannot be filled in stay as they are: that is said where the bundle is applied.
func RefsOf(c *cluster.Cluster, b *wire.Bundle, given map[string]any) (refs []cluster.Ref) {
	values, _ := wire.Resolve(b.Variables, given)
	var objects []*unstructured.Unstructured
	for _, raw := range b.Objects {
		metadata, _ := raw["metadata"].(map[string]any)
		head := map[string]any{"apiVersion": raw["apiVersion"], "kind": raw["kind"], "metadata": map[string]any{"name": metadata["name"], "namespace": metadata["namespace"]}}
		if !wire.Untouched(raw) {
			_, _ = wire.Fill(head, values)
		}
		objects = append(objects, &unstructured.Unstructured{Object: head})
	}
	c.Place(objects)
	for _, o := range objects {
		refs = append(refs, cluster.RefOf(o))
	}
	return refs
}

// adaptToHost renames a guest's objects, and drops those that stay behind.
func adaptToHost(c *cluster.Cluster, rel *Release) {
	if c.Guest == nil {
		return
	}
	rel.Objects = slices.DeleteFunc(rel.Objects, func(o wire.Manifest) bool { return !guest.Moves(o) })
	rel.Hooks = slices.DeleteFunc(rel.Hooks, func(h wire.Hook) bool {
		o := &unstructured.Unstructured{Object: h.Object}
		c.Place([]*unstructured.Unstructured{o})
		return !guest.Moves(h.Object) || (o.GetNamespace() == "" && o.GetKind() != "ClusterRoleBinding") // hooks delete what they find
	})
	for _, o := range rel.Objects {
		c.Guest.Object(o)
	}
	for _, h := range rel.Hooks {
		c.Guest.Object(h.Object)
	}
}

// guestRules renames the namespaces of health rules, and drops the rules about objects that stay behind.
func guestRules(c *cluster.Cluster, rules []wire.HealthRule) (out []wire.HealthRule) {
	if c.Guest == nil {
		return rules
	}
	for _, rule := range rules {
		switch {
		case rule.Metrics != nil: // a guest takes no part in rollouts
			continue
		case rule.CEL != nil:
			rule.CEL = new(*rule.CEL)
			if !guest.Moves(wire.Manifest{"apiVersion": rule.CEL.APIVersion, "kind": rule.CEL.Kind}) {
				continue
			}
			rule.CEL.Namespace = c.Guest.Namespace(rule.CEL.Namespace)
		case rule.HTTP != nil:
			rule.HTTP = new(*rule.HTTP)
			rule.HTTP.Namespace = c.Guest.Namespace(rule.HTTP.Namespace)
		case rule.Job != nil:
			rule.Job = new(*rule.Job)
			rule.Job.Namespace = c.Guest.Namespace(rule.Job.Namespace)
		}
		out = append(out, rule)
	}
	return out
}
