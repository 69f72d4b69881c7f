package hub

import (
	"context"
	"errors"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/prose"
	"github.com/atollhq/atoll/fleet/repo"
)

// writeApps brings the objects of apps, and the source's status, to a release. They are there to be looked at: nothing depends on them.
func (r *releases) writeApps(ctx context.Context, client *objects.Client, source *api.Source, rel *api.Release, fleet *repo.Fleet) error {
	var errs []error
	var names []string
	for i, app := range fleet.Apps {
		names = append(names, app.Name)
		errs = append(errs, writeApp(ctx, client, source, rel, app, rel.Spec.Apps[i].Variants))
	}
	there, err := client.Resource(objects.Apps).List(ctx, metav1.ListOptions{})
	if err != nil {
		return errors.Join(append(errs, err)...)
	}
	for i := range there.Items {
		o := &there.Items[i]
		if from, _, _ := unstructured.NestedString(o.Object, "spec", "source"); from != source.Name || slices.Contains(names, o.GetName()) {
			continue
		}
		if err := client.Resource(objects.Apps).Delete(ctx, o.GetName(), metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
			errs = append(errs, err)
		}
	}
	errs = append(errs, applyStatus(ctx, client, "Source", source.Name, map[string]any{
		"state": "Ready", "commit": rel.Spec.Commit, "release": rel.Name, "fetchedAt": metav1.Now().UTC().Format("2006-01-02T15:04:05Z"),
	}))
	return errors.Join(errs...)
}

// showTrouble says in the status of a source why its newest commit is not released. What was released before stays there.
func (r *releases) showTrouble(ctx context.Context, client *objects.Client, source *api.Source, why error) {
	r.shown = "" // once all is well the status is written anew
	status := map[string]any{"state": "Failed", "message": prose.Truncate("not released: "+why.Error(), 2000)}
	if r.last != "" {
		status["release"], status["commit"] = r.last, r.commitOf(r.last)
	}
	if err := applyStatus(ctx, client, "Source", source.Name, status); err != nil && ctx.Err() == nil {
		r.p.log.Warn("the state of a source is not written", "source", source.Name, "err", err)
	}
}

// show brings the objects of apps to the newest release if the hub ended, or failed, between making it and writing them. It is called with mu held.
func (r *releases) show(ctx context.Context, client *objects.Client, source *api.Source) error {
	if r.shown == r.last {
		return nil
	}
	o, err := client.Resource(objects.Releases).Get(ctx, r.last, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("look at release %s: %w", r.last, err)
	}
	var rel api.Release
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &rel); err != nil {
		return fmt.Errorf("read release %s: %w", r.last, err)
	}
	tree, err := r.trees.Tree(ctx, source, rel.Spec.Commit)
	if err != nil {
		return fmt.Errorf("open commit %s: %w", prose.ShortCommit(rel.Spec.Commit), err)
	}
	fleet, findings := repo.Load(tree)
	if err := findings.Err(); err != nil {
		return fmt.Errorf("read commit %s: %w", prose.ShortCommit(rel.Spec.Commit), err)
	}
	if err := r.dropUnreleased(ctx, rel.Name, fleet); err != nil {
		return err
	}
	if len(fleet.Apps) != len(rel.Spec.Apps) {
		return fmt.Errorf("release %s has %d apps, its commit %d", rel.Name, len(rel.Spec.Apps), len(fleet.Apps))
	}
	if err := r.writeApps(ctx, client, source, &rel, fleet); err != nil {
		return err
	}
	r.shown = rel.Name
	return nil
}

func writeApp(ctx context.Context, client *objects.Client, source *api.Source, rel *api.Release, app *repo.App, variants []api.Variant) error {
	spec := appSpec(app)
	spec.Source = source.Name
	content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&spec)
	if err != nil {
		return err
	}
	if err := client.Apply(ctx, objects.Apps, objects.New(api.GroupVersion.String(), "App", app.Name, map[string]any{"spec": content})); err != nil {
		return err
	}
	list := make([]any, 0, len(variants))
	for i := range variants {
		one, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&variants[i])
		if err != nil {
			return err
		}
		list = append(list, one)
	}
	return applyStatus(ctx, client, "App", app.Name, map[string]any{"release": rel.Name, "variants": list})
}

// applyStatus writes the fields of a status that the release decides; numbers belong to counts.
func applyStatus(ctx context.Context, client *objects.Client, kind, name string, status map[string]any) error {
	resource := objects.Apps
	if kind == "Source" {
		resource = objects.Sources
	}
	o := objects.New(api.GroupVersion.String(), kind, name, map[string]any{"status": status})
	_, err := client.Resource(resource).ApplyStatus(ctx, name, o, metav1.ApplyOptions{FieldManager: objects.FieldManager + "-release", Force: true})
	if err != nil {
		return fmt.Errorf("write the status of %s %s: %w", kind, name, err)
	}
	return nil
}

var engines = map[repo.Engine]string{repo.Raw: "Raw", repo.Kustomize: "Kustomize", repo.Helm: "Helm"}

func appSpec(app *repo.App) api.AppSpec {
	spec := api.AppSpec{Path: app.Dir, Engine: engines[app.Engine], DependsOn: app.DependsOn}
	for _, t := range app.Targets {
		target := api.Target{Cohort: t.Cohort}
		if t.Sites != nil {
			if selector, err := api.ParseSelector(t.Sites.String()); err == nil {
				target.Selector = selector
			}
		}
		spec.Targets = append(spec.Targets, target)
	}
	for name, v := range app.Variables {
		one := api.Variable{Name: name, Type: v.Type, Required: v.Required}
		if v.Default != nil {
			text := fmt.Sprint(v.Default)
			one.Default = &text
		}
		spec.Variables = append(spec.Variables, one)
	}
	slices.SortFunc(spec.Variables, func(a, b api.Variable) int {
		if a.Name < b.Name {
			return -1
		}
		return 1
	})
	return spec
}
