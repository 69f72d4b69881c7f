package release

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// App objects and the source's status only describe the newest release; nothing depends on them.

// writer is this package's suffix in the field manager of a status.
const writer = "release"

// appStatus holds the fields of api.AppStatus that a release decides. Package status writes the site counts.
type appStatus struct {
	Release  string        `json:"release"`
	Variants []api.Variant `json:"variants"`
}

// ensureApps updates the App objects if a crash or an error left them behind the newest release.
func (p *Publisher) ensureApps(ctx context.Context) error {
	if p.appsShown == p.newest {
		return nil
	}
	rel, err := p.cfg.Objects.Release(ctx, p.newest)
	if err != nil {
		return err
	}
	fleet, err := p.cfg.Catalog.Fleet(ctx, p.newest)
	if err != nil {
		return err
	}
	if len(fleet.Apps) != len(rel.Spec.Apps) {
		return fmt.Errorf("release %s has %d apps, its commit %d", rel.Name, len(rel.Spec.Apps), len(fleet.Apps))
	}
	return p.writeApps(ctx, rel, fleet)
}

// appsAtOnce shortens the wait of each push's rollout for the status of all apps.
const appsAtOnce = 8

// writeApps updates the App and Team objects and the sources' status to a release.
func (p *Publisher) writeApps(ctx context.Context, rel *api.Release, fleet *repo.Fleet) error {
	errs := []error{p.writeTeams(ctx, rel, fleet)}
	existing, err := kinds.List[api.App](ctx, p.cfg.Objects, metav1.ListOptions{})
	if err != nil {
		return errors.Join(append(errs, err)...)
	}
	stored := map[string]*api.App{}
	for i := range existing {
		stored[existing[i].Name] = &existing[i]
	}
	var writes errgroup.Group
	writes.SetLimit(appsAtOnce)
	for i, app := range fleet.Apps {
		was, status := stored[app.Name], appStatus{rel.Name, append([]api.Variant{}, rel.Spec.Apps[i].Variants...)}
		writes.Go(func() error { return p.writeApp(ctx, app, was, status) })
		delete(stored, app.Name)
	}
	errs = append(errs, writes.Wait())
	for name, o := range stored {
		if o.Spec.Source != sourceOf(o.Labels[api.LabelTeam]) {
			continue
		}
		if err := p.cfg.Objects.Resource(objects.Apps).Delete(ctx, name, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
			errs = append(errs, err)
		}
	}
	status := api.SourceStatus{State: "Ready", Commit: p.released(objects.DefaultSource), Release: rel.Name, FetchedAt: new(metav1.Now())}
	if err := errors.Join(append(errs, p.cfg.Objects.ApplyStatus(ctx, objects.Sources, objects.DefaultSource, writer, status))...); err != nil {
		return err
	}
	p.appsShown = rel.Name
	return nil
}

// writeApp leaves the spec alone if was, which may be nil, has it already.
func (p *Publisher) writeApp(ctx context.Context, app *repo.App, was *api.App, status appStatus) error {
	spec := appSpec(app)
	spec.Source = sourceOf(app.TeamName())
	if was == nil || was.Labels[api.LabelTeam] != app.TeamName() || !objects.SameJSON(was.Spec, spec) {
		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&spec)
		if err != nil {
			return err
		}
		object := objects.New(api.GroupVersion.String(), "App", app.Name, map[string]any{"spec": fields})
		if app.Team != nil {
			object.SetLabels(map[string]string{api.LabelTeam: app.Team.Name})
		}
		if err := p.cfg.Objects.Apply(ctx, objects.Apps, object); err != nil {
			return err
		}
	}
	return p.cfg.Objects.ApplyStatus(ctx, objects.Apps, app.Name, writer, status)
}

// reportFailure says in a source's status why its head is not released. The status still names the newest release.
func (p *Publisher) reportFailure(ctx context.Context, src *api.Source, cause error) {
	if src.Name == objects.DefaultSource {
		p.appsShown = "" // so that the status is written again after recovery
	}
	status := api.SourceStatus{
		State: "Failed", Message: prose.Truncate("not released: "+cause.Error(), 2000), Release: p.newest, Commit: p.released(src.Name),
	}
	if err := p.cfg.Objects.ApplyStatus(ctx, objects.Sources, src.Name, writer, status); err != nil && ctx.Err() == nil {
		p.cfg.Log.Warn("the state of a source is not written", "source", src.Name, "err", err)
	}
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
	slices.SortFunc(spec.Variables, func(a, b api.Variable) int { return cmp.Compare(a.Name, b.Name) })
	return spec
}
