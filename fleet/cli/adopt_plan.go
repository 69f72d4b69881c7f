package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/adopt"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

func (a *adoption) onlyPlan(ctx context.Context) error {
	steps, err := a.plan(ctx)
	if err != nil {
		return err
	}
	if err := printAs(a.s, a.c.String("output"), steps, func(w io.Writer) error { return printAdoptionPlan(w, steps) }); err != nil {
		return err
	}
	if countSteps(steps, adopt.Restart)+countSteps(steps, adopt.Fail) > 0 {
		return term.ErrProblems
	}
	return nil
}

func (a *adoption) requireNoRestarts(ctx context.Context) error {
	steps, err := a.plan(ctx)
	if err != nil {
		return err
	}
	out := a.s.Out
	if a.c.Bool("print") { // the manifests are the result
		out = a.s.Err
	}
	if err := printAdoptionPlan(out, steps); err != nil {
		return err
	}
	if countSteps(steps, adopt.Restart) > 0 && !a.c.Bool("allow-restarts") {
		return remedy.Wrap(errors.New("adopting this cluster would restart pods; nothing was changed"),
			"make the repository say what the cluster runs, or add --allow-restarts at a time when the site can take it")
	}
	return nil
}

func (a *adoption) plan(ctx context.Context) ([]adopt.Step, error) {
	apps, err := a.apps(ctx)
	if err != nil {
		return nil, err
	}
	return a.cluster.Plan(ctx, apps)
}

// apps returns what the site would get, from the hub or from a working copy.
func (a *adoption) apps(ctx context.Context) ([]hubapi.AdoptedApp, error) {
	site := a.site.DeepCopy()
	site.ManagedFields, site.Annotations = nil, nil // the Site travels in a URL
	site.Status = api.SiteStatus{Adopted: true, Kubernetes: a.facts.Version}
	released, err := a.hub.Adoption(ctx, site)
	if err != nil {
		return nil, fmt.Errorf("ask the hub for the apps of %s: %w", site.Name, err)
	}
	folder := a.c.String("repository")
	if folder == "" {
		return released.Apps, nil
	}
	cohorts, err := a.hub.Cohorts(ctx)
	if err != nil {
		return nil, err
	}
	var pinned []render.View
	for _, app := range released.Apps {
		pinned = append(pinned, render.View{App: app.Name, Images: app.Images})
	}
	renderer := localRenderer(a.c)
	renderer.Cohorts, renderer.Images = cohorts.Of, render.ImagesOf(pinned)
	result, err := renderFolder(ctx, a.s, renderer, folder, []render.Site{hubapi.TargetOf(site)}, render.Index{}, a.c.String("output"))
	if err != nil {
		return nil, err
	}
	return hubapi.AdoptedApps(result, site.Name)
}

func countSteps(steps []adopt.Step, actions ...adopt.Action) (n int) {
	for _, s := range steps {
		if s.Object != "" && slices.Contains(actions, s.Action) {
			n++
		}
	}
	return n
}

func printAdoptionPlan(w io.Writer, steps []adopt.Step) error {
	if len(steps) == 0 {
		_, err := fmt.Fprintln(w, "No app of the fleet is for this site, so the agent changes no object.")
		return err
	}
	err := printTable(w, "APP\tOBJECT\tACTION\tNOTE", steps, func(s adopt.Step) []any {
		return []any{s.App, cmp.Or(s.Object, "-"), s.Action, cmp.Or(strings.Join(s.Notes, "; "), "-")}
	})
	if err != nil {
		return err
	}
	var parts []string
	for _, p := range []struct {
		action adopt.Action
		text   string
	}{
		{adopt.TakeOver, "taken over unchanged"}, {adopt.Change, "changed"}, {adopt.Create, "created"},
		{adopt.Managed, "managed already"}, {adopt.Fail, "refused by the cluster"}, {adopt.Restart, "with pod restarts"},
	} {
		if n := countSteps(steps, p.action); n > 0 || p.action == adopt.Restart {
			parts = append(parts, fmt.Sprintf("%d %s", n, p.text))
		}
	}
	_, err = fmt.Fprintf(w, "\nObjects: %s.\n", strings.Join(parts, ", "))
	return err
}
