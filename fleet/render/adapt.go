package render

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	kjson "k8s.io/apimachinery/pkg/util/json"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/apart"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/patch"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// build runs a variant's engine, then the patches of app.yaml. It may be called again.
func (w *work) build(ctx context.Context, v *variant) {
	v.objects, v.hooks, v.warnings, v.objections, v.helm = nil, nil, nil, nil, helmResult{apis: v.helm.apis}
	v.hazards = nil
	v.findings = w.renderer.progress.skipped(v, w.renderer.Accepted)
	if len(v.findings) > 0 {
		return
	}
	w.renderer.progress.building(v, w.renderer.Accepted)
	defer w.renderer.progress.built()
	if v.findings = w.renderer.build(ctx, w.fleet, v); len(v.findings) == 0 {
		v.findings = w.renderer.patch(ctx, v)
	}
}

// finishBuilds reports what the builds found, and prepares the variants for the checks.
func (w *work) finishBuilds() {
	usesCopies := w.usesCopies()
	for _, v := range w.variants {
		if len(v.findings) > 0 && w.renderer.Accepted {
			v.missing, w.incomplete = v.findings[0].Text, true
		}
		for _, f := range slices.Concat(v.findings, v.objections) {
			w.add(w.forSource(v, f))
		}
		if v.made != nil {
			continue
		}
		v.takeHooks()
		v.dropUninstallHooks()
		w.readMarks(v)
		w.warnOfHiddenValues(v)
		w.protectText(v)
		v.namespace = w.namespaceOf(v)
		for _, o := range v.all() {
			o.unchecked = allowed(v.app.Allow.Schema, o)
			o.previewed, o.fetched = v.helm.siteOnly, v.app.Archive != nil || strings.Contains(o.file, fetch.MountDir)
		}
		v.requires = max(v.requires, v.neededLevel(usesCopies))
		w.checkMetricRules(v)
		for _, f := range v.warnings {
			w.warnOf(w.forSource(v, f))
		}
	}
}

// allowed reports whether one of the patterns of app.yaml's allow names an object.
func allowed(patterns []string, o *object) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := path.Match(pattern, o.allowKey()) // repo has checked the pattern
		return matches || pattern == o.kind()+"/"+o.id().Name
	})
}

// allowKey names a hook with generateName by that prefix.
func (o *object) allowKey() string {
	return o.kind() + "/" + cmp.Or(o.prefix, o.id().Name, textAt(o.data, "metadata", "generateName"))
}

// allowKeys names the objects whose kind a patch mentions, or else all objects.
func allowKeys(objects []*object, patch string) []string {
	var all, ofKind []string
	for _, o := range objects {
		if all = append(all, o.allowKey()); strings.Contains(patch, "kind: "+o.kind()) {
			ofKind = append(ofKind, o.allowKey())
		}
	}
	if len(ofKind) > 0 {
		return ofKind
	}
	return all
}

// definedElsewhere reports whether app.yaml's apiVersions vouch for an object's kind.
func definedElsewhere(app *repo.App, o *object) bool {
	apiVersion := textAt(o.data, "apiVersion")
	return slices.Contains(app.APIVersions, apiVersion) || slices.Contains(app.APIVersions, apiVersion+"/"+o.kind())
}

// namespaceOf returns the namespace that a site creates for a variant; nil when the site has it anyway.
func (w *work) namespaceOf(v *variant) *wire.Namespace {
	app := v.app
	if app.Team != nil { // the team's guard app has it
		return nil
	}
	for _, other := range w.fleet.Apps {
		for _, key := range slices.Sorted(maps.Keys(app.NamespaceLabels)) {
			if value, set := other.NamespaceLabels[key]; set && other.Namespace == app.Namespace && value != app.NamespaceLabels[key] {
				w.add(repo.Finding{File: app.File, Key: "namespaceLabels." + key, Try: "give both apps the same value, or separate namespaces",
					Text: fmt.Sprintf("app %s sets this label of namespace %s to %q", other.Name, app.Namespace, value)})
			}
		}
	}
	defined := slices.ContainsFunc(w.variants, func(other *variant) bool {
		onSameSites := other == v || (other.app != app && (len(other.app.Targets) == 0 || slices.Contains(app.DependsOn, other.app.Name)))
		return onSameSites && slices.ContainsFunc(other.objects, func(o *object) bool {
			return o.id() == id{Kind: "Namespace", Name: app.Namespace}
		})
	})
	builtin := slices.Contains([]string{"", "default", "kube-system", "kube-public", "kube-node-lease"}, app.Namespace)
	if len(app.NamespaceLabels) == 0 && (defined || builtin) {
		return nil
	}
	return &wire.Namespace{Name: app.Namespace, Labels: app.NamespaceLabels}
}

// patchFiles lists the files of an app that are patches, and so no manifests.
func patchFiles(app *repo.App) (files []string) {
	patches := slices.Clone(app.Patches)
	for _, o := range app.Overlays {
		patches = append(patches, o.Patches...)
	}
	for _, p := range patches {
		files = append(files, p.File)
	}
	return files
}

// patchWork is a job for Renderer.Apart: a JSON patch can double an object again and again.
type patchWork struct {
	Objects   []json.RawMessage
	Patches   []wire.ObjectPatch
	Namespace string
}

func (p *patchWork) apply() patch.Result { return patch.Apply(p.Objects, p.Patches, p.Namespace) }

func (r *Renderer) patch(ctx context.Context, v *variant) (findings repo.Findings) {
	patches := slices.Clone(v.app.Patches)
	for _, o := range v.applied() {
		patches = append(patches, o.Patches...)
	}
	if len(patches) == 0 {
		return nil
	}
	objects, job := v.all(), &patchWork{Namespace: v.app.Namespace}
	for _, o := range objects {
		text, _ := json.Marshal(o.data) // it holds JSON's types only
		job.Objects = append(job.Objects, text)
	}
	for _, p := range patches {
		job.Patches = append(job.Patches, p.ObjectPatch)
	}
	v.helm.chart.Patches = job.Patches
	var result patch.Result
	if r.Apart == nil {
		result = job.apply()
	} else if err := r.Apart.Call(ctx, engineWork{Patch: job}, &result, nil); err != nil {
		v.greedy = errors.Is(err, apart.ErrTooMuch)
		return repo.Findings{{File: v.app.File, Key: "patches", Text: err.Error(), Try: "look for a patch that copies a value into itself"}}
	}
	for i, p := range patches {
		f := repo.Finding{File: p.File, Line: p.Line, Key: "patches", Text: result.Failed[i], Try: "write it as an entry of a kustomization's patches"}
		unused := slices.Contains(result.Unused, i)
		switch {
		case f.Text != "":
			findings = append(findings, f)
		case unused && p.Target == nil:
			f.Text, f.Try = "the app has no object of this patch's kind and name", "name one of "+someOf(allowKeys(objects, p.Patch))
			findings = append(findings, f)
		case unused:
			f.Text, f.Try = "the target selects no object in variant "+v.name(), ""
			v.warnings = append(v.warnings, f)
		}
	}
	for i, text := range result.Changed {
		if objects[i].data = nil; !patch.Deleted(text) {
			_ = kjson.Unmarshal(text, &objects[i].data) // kustomize wrote an object
		}
	}
	v.objects = slices.DeleteFunc(v.objects, func(o *object) bool { return o.data == nil })
	v.hooks = slices.DeleteFunc(v.hooks, func(h hook) bool { return h.data == nil })
	return findings
}
