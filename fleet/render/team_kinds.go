package render

import (
	"context"
	"path"
	"slices"
	"strings"

	kubeschema "k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// platformVariants returns the platform's released apps, which define kinds and classes for teams.
func platformVariants(ctx context.Context, released *Renderer, fleet *repo.Fleet, sites []Site) []*variant {
	w := newWork(released, fleet.Of(""))
	w.apis, _ = builtinAPIs(w.fleet) // the rendering of the whole fleet reports the error
	w.sites = w.allSites(sites)
	for _, app := range w.fleet.Apps {
		w.planApp(ctx, app)
	}
	w.offerCustomAPIs(ctx)
	return w.variants
}

// withPlatform adds the platform's variants to those of a team's commit. That takes time, so call it only when needed.
func (w *work) withPlatform() []*variant {
	if w.platform == nil {
		return w.variants
	}
	return slices.Concat(w.variants, w.platform())
}

// platformObjects returns the platform's objects of one kind, whichever owner's commit is checked.
func (w *work) platformObjects(group, kind string) (all []*object) {
	for _, v := range w.withPlatform() {
		for _, o := range v.all() {
			if v.app.Team == nil && o.is(group, kind) {
				all = append(all, o)
			}
		}
	}
	return all
}

func (w *work) platformDefinitions() []*object {
	return w.platformObjects("apiextensions.k8s.io", "CustomResourceDefinition")
}

// grantedDefinitions returns the definitions of a team's custom kinds, as far as the platform's apps have them.
func (w *work) grantedDefinitions(t *repo.Team) []*object {
	if t == nil || len(t.Spec.Kinds) == 0 {
		return nil
	}
	return slices.DeleteFunc(w.platformDefinitions(), func(d *object) bool { return !slices.Contains(t.Spec.Kinds, d.id().Name) })
}

// grantedAPIs is what a team's chart finds in .Capabilities. A chart that saw other kinds would render refused objects.
func (w *work) grantedAPIs(t *repo.Team) (apis []string) {
	for _, d := range w.grantedDefinitions(t) {
		apis = append(apis, definedAPIs(d.data)...)
	}
	return apis
}

// addGrantedKinds lets a team's commit be checked against the platform's definitions, and the platform's against its
// own grants.
func (w *work) addGrantedKinds() {
	for _, d := range w.grantedDefinitions(w.fleet.Owner) {
		err := w.kinds.Add(d.data)
		if err == nil { // else the platform has waived the check of the definition, and sites judge the team's objects
			w.server.defines(d)
		}
	}
	for _, app := range w.fleet.Apps {
		if app.GuardOf != nil && !w.renderer.Accepted {
			w.checkGrantedKinds(app.GuardOf)
		}
	}
}

func (w *work) checkGrantedKinds(t *repo.Team) {
	for _, name := range t.Spec.Kinds {
		definitions := w.platformDefinitions()
		f := repo.Finding{File: repo.FleetFile, Line: t.Line, Key: "teams." + t.Name + ".kinds"}
		switch d := namedAmong(definitions, name); {
		case d == nil && w.declaresGroupOf(name):
		case d == nil:
			f.Text = "no app has the CustomResourceDefinition " + name + ", so only sites check the team's objects of that kind"
			f.Try = "correct the name, or add the definition to an app; if sites have it from elsewhere, list its API in an app's apiVersions"
			for _, other := range definitions {
				if strings.EqualFold(definedKind(other).String(), name) {
					f.Try = "write " + other.id().Name
				}
			}
			w.warnOf(f)
		case isClusterWide(d):
			f.Text, f.Try = name+" is cluster-wide, and a team has rights only in its namespaces", "remove it, and keep such objects in an app of the platform"
			w.add(f)
		}
	}
}

func namedAmong(objects []*object, name string) *object {
	if i := slices.IndexFunc(objects, func(o *object) bool { return o.id().Name == name }); i >= 0 {
		return objects[i]
	}
	return nil
}

func definedKind(definition *object) kubeschema.GroupKind {
	return kubeschema.GroupKind{Group: textAt(definition.data, "spec", "group"), Kind: textAt(definition.data, "spec", "names", "kind")}
}

func isClusterWide(definition *object) bool {
	return textAt(definition.data, "spec", "scope") == "Cluster"
}

// skipUnknownKind keeps the schema check from advising a team to add a definition, which a team may not have. Either
// customKindProblems refuses the object, or the platform has vouched for the kind with its grant.
func (w *work) skipUnknownKind(v *variant, o *object) {
	i := o.id()
	if v.app.Team == nil || !team.Grantable(i.Group) {
		return
	}
	known := slices.ContainsFunc(w.grantedAPIs(v.app.Team), func(api string) bool {
		return strings.HasPrefix(api, i.Group+"/") && path.Base(api) == i.Kind && w.kinds.Lookup(path.Dir(api), i.Kind) != nil
	})
	o.unchecked = o.unchecked || !known
}

// customKindProblems is more exact than team.Check, which does not know the definitions.
func (w *work) customKindProblems(t *repo.Team, o *object) []team.Problem {
	kind := kubeschema.GroupKind{Group: o.id().Group, Kind: o.kind()}
	if !team.Grantable(kind.Group) {
		return nil
	}
	definitions := w.platformDefinitions()
	fromElsewhere := func(name string) bool {
		return kubeschema.ParseGroupResource(name).Group == kind.Group && namedAmong(definitions, name) == nil
	}
	switch i := slices.IndexFunc(definitions, func(d *object) bool { return definedKind(d) == kind }); {
	case i < 0 && slices.ContainsFunc(t.Spec.Kinds, fromElsewhere):
	case i < 0:
		p := team.NotGranted(&t.Team, kind, "")
		p.Text += ", and no app of the platform defines the kind"
		return []team.Problem{p}
	case isClusterWide(definitions[i]):
		return []team.Problem{{Path: []string{"kind"}, Text: kind.Kind + " is cluster-wide, and so is not available to teams",
			Try: "remove the object, or ask the platform team to provide it in one of its apps"}}
	case !slices.Contains(t.Spec.Kinds, definitions[i].id().Name):
		return []team.Problem{team.NotGranted(&t.Team, kind, definitions[i].id().Name)}
	}
	return nil
}

// declaresGroupOf reports whether the apiVersions of a platform's app say that sites have the API group of a definition.
func (w *work) declaresGroupOf(definition string) bool {
	_, group, _ := strings.Cut(definition, ".")
	return slices.ContainsFunc(w.fleet.Apps, func(app *repo.App) bool {
		return app.Team == nil && slices.ContainsFunc(app.APIVersions, func(api string) bool { return strings.HasPrefix(api, group+"/") })
	})
}
