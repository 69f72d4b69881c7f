package importer

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// startFlux reads a cluster's directory with the Kustomization that `flux bootstrap` has written for it, if there is one.
func (w *walk) startFlux(u *unit, dir string) {
	self := Tree{"metadata": Tree{"name": "flux-system", "namespace": "flux-system"}, "spec": Tree{"prune": true}}
	bootstrap, _ := w.Kustomize(w.input, path.Join(dir, "flux-system")) // many repositories lack it
	for _, o := range bootstrap {
		w.objects = append(w.objects, o)
		if kindOf(o.Data) == fluxKustomization && nameOf(o.Data) == "flux-system" {
			self, u.files = o.Data, append(u.files, o.File)
		}
	}
	w.seen[keyOf(fluxKustomization, "flux-system", "flux-system")] = Object{self, path.Join(dir, "flux-system", "gotk-sync.yaml")}
	u.name, u.key = "cluster", "cluster"
	w.fluxKustomization(u, merge(self, Tree{"spec": Tree{"path": dir, "sourceRef": Tree{"kind": "GitRepository", "name": "flux-system"}}}))
}

// hasInputs reports whether the source and the variables of a Kustomization are known yet.
func (w *walk) hasInputs(p pending) bool {
	namespace, source := get[string](p.Data, "metadata.namespace"), get[Tree](p.Data, "spec.sourceRef")
	refs := mappings(get[[]any](p.Data, "spec.postBuild.substituteFrom"))
	if nameOfRef(source) != "flux-system" && source["kind"] != "ExternalArtifact" {
		refs = append(refs, source)
	}
	return !slices.ContainsFunc(refs, func(ref Tree) bool {
		return w.lookUp(get[string](ref, "kind"), cmp.Or(get[string](ref, "namespace"), namespace), nameOfRef(ref)) == nil
	})
}

func nameOfRef(ref any) string { return get[string](ref, "name") }

func (w *walk) fluxKustomization(u *unit, object Tree) {
	spec, namespace := merge(get[Tree](object, "spec")), get[string](object, "metadata.namespace")
	takeDependencies(u, spec, fluxKustomization, namespace)
	ref := take[Tree](spec, "sourceRef")
	root, dir := w.fluxDirectory(u, namespace, ref, take[string](spec, "path"))
	if dir == "" {
		u.app = nil
		return
	}
	if kustomizationIn(w.input, dir) == "" {
		ignore := get[string](w.lookUp(get[string](ref, "kind"), cmp.Or(get[string](ref, "namespace"), namespace), nameOfRef(ref)), "spec.ignore")
		w.generated[path.Join(dir, "kustomization.yaml")] = []byte(toYAML(Tree{"resources": append([]string{}, scanAsFlux(w.input, root, dir, ignore)...)}))
	}
	edits := takeEdits(spec, "namePrefix", "nameSuffix", "images", "components", "patches", "patchesStrategicMerge", "patchesJson6902")
	if u.app.Namespace = take[string](spec, "targetNamespace"); u.app.Namespace != "" {
		edits["namespace"] = u.app.Namespace
	}
	if metadata := take[Tree](spec, "commonMetadata"); len(metadata) > 0 {
		p := metadataPatch(metadata)
		edits["patches"] = append(slices.Clone(get[[]any](edits, "patches")), Tree{"target": p.Target, "patch": p.Patch})
	}
	u.keepUnlessPruned(u.app, take[bool](spec, "prune"))
	u.substitution = w.newSubstitution(take[Tree](spec, "postBuild"), namespace)
	drop(spec, "decryption validation") // each encrypted file gets a task
	u.finishFlux(spec, u.app)
	w.take(u, w.kustomize(u, dir, edits))
}

func takeDependencies(u *unit, spec Tree, kind, namespace string) {
	for _, on := range take[[]any](spec, "dependsOn") {
		u.dependsOn = append(u.dependsOn, keyOf(kind, cmp.Or(get[string](on, "namespace"), namespace), nameOfRef(on)))
	}
}

// fluxDirectory returns where the input has a source, and a path in that source. Both are empty after a task.
func (w *walk) fluxDirectory(u *unit, namespace string, ref Tree, inside string) (root, dir string) {
	kind, name := get[string](ref, "kind"), nameOfRef(ref)
	namespace = cmp.Or(get[string](ref, "namespace"), namespace)
	if kind == "ExternalArtifact" {
		if from, dir, found := w.artifactOrigin(name, inside); found {
			return w.fluxDirectory(u, namespace, from, dir)
		}
	}
	source := w.lookUp(kind, namespace, name)
	if source == nil {
		source = find(w.old.sources, kind, namespace, name)
	}
	url, spec := get[string](source, "spec.url"), get[Tree](source, "spec.ref")
	revision := cmp.Or(get[string](spec, "commit"), get[string](spec, "name"), get[string](spec, "semver"), get[string](spec, "tag"), get[string](spec, "branch"))
	switch {
	case name == "flux-system", source == nil && kind == "GitRepository" && w.exists(inside):
		root = "."
	case source == nil && w.Sources[name] == nil:
		u.todo(GiveSource, "%s %s is not in this repository, so its name stands for the URL", kind, name)
	default:
		root = w.locate(u, cmp.Or(url, name), revision, inside)
	}
	if get[any](source, "spec.include") != nil {
		u.todo(Setting, "include of GitRepository %s has no equivalent", name)
	}
	return root, w.within(u, root, inside)
}

// artifactOrigin follows a path through the ArtifactGenerator that makes an artifact.
func (w *walk) artifactOrigin(name, inside string) (source Tree, dir string, found bool) {
	inside = path.Clean("/"+inside) + "/"
	longest := -1
	for _, o := range w.objects {
		for _, artifact := range mappings(get[[]any](o.Data, "spec.artifacts")) {
			for _, step := range mappings(get[[]any](artifact, "copy")) {
				to := strings.TrimSuffix(strings.TrimPrefix(get[string](step, "to"), "@artifact"), "/") + "/"
				alias, from, _ := strings.Cut(strings.TrimPrefix(get[string](step, "from"), "@"), "/")
				sources := mappings(get[[]any](o.Data, "spec.sources"))
				i := slices.IndexFunc(sources, func(s Tree) bool { return s["alias"] == alias })
				rest, below := strings.CutPrefix(strings.TrimSuffix(inside, "//"), strings.TrimSuffix(to, "/"))
				if artifact["name"] == name && i >= 0 && below && strings.HasSuffix(from, "**") && len(to) > longest {
					source, dir, longest = sources[i], path.Join(".", strings.TrimSuffix(from, "**"), rest), len(to)
				}
			}
		}
	}
	return source, dir, longest >= 0
}

func (w *walk) fluxRelease(p pending) {
	u := w.newUnit(p.parent, p.Object, fluxRelease, nameOf(p.Data))
	namespace := get[string](p.Data, "metadata.namespace")
	o := &fluxObject{
		translation: &u.translation, in: Flux{App: &repo.App{Namespace: cmp.Or(namespace, "default")}}, spec: merge(get[Tree](p.Data, "spec")),
		Variant: Variant{Object: p.Data},
		locate: func(ref Tree, inside string) string {
			_, dir := w.fluxDirectory(u, namespace, ref, inside)
			return dir
		},
	}
	for _, known := range w.objects {
		o.Objects = append(o.Objects, known.Data)
	}
	takeDependencies(u, o.spec, fluxRelease, namespace)
	for _, from := range get[[]any](o.spec, "valuesFrom") {
		w.used[nameOfRef(from)] = true
	}
	metadata := take[Tree](o.spec, "commonMetadata")
	u.app = o.app()
	if len(metadata) > 0 {
		u.app.Patches = append(u.app.Patches, metadataPatch(metadata))
	}
	u.files = append(u.files, u.app.ValuesFiles...)
	p.parent.substitution.keepVariables(u, u.app.Values, get[Tree](p.written, "spec.values"))
	p.parent.substitution.reportIn(u, p.Data)
	switch {
	case installsTool(u), u.app.Chart.Name != "":
	case u.app.Path == "":
		u.app = nil
	default:
		w.localChart(u, u.app.Path)
	}
}

// keepVariables puts back the cluster's variables into values that Flux has filled in.
func (s *substitution) keepVariables(u *unit, values, written Tree) {
	if s == nil {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		values[key] = s.withVariables(u, values[key], written[key])
	}
}

func (s *substitution) withVariables(u *unit, value, written any) any {
	switch x := written.(type) {
	case Tree:
		if tree, ok := value.(Tree); ok {
			tree = maps.Clone(tree)
			s.keepVariables(u, tree, x)
			return tree
		}
	case []any:
		if list, ok := value.([]any); ok && len(list) == len(x) {
			list = slices.Clone(list)
			for i := range list {
				list[i] = s.withVariables(u, list[i], x[i])
			}
			return list
		}
	case string:
		kept, filled, used := x, x, map[string]siteValue{}
		for _, r := range references(x) {
			v := s.values[r.name]
			filled = strings.Replace(filled, r.text, v.text, 1)
			if v.ofSite && isVariableName(r.name) {
				kept, used[r.name] = strings.Replace(kept, r.text, "${"+r.name+"}", 1), v
			} else {
				kept = strings.Replace(kept, r.text, v.text, 1)
			}
		}
		// A variable that stands alone has a type, which must be the one that Flux's YAML gave the value.
		_, isText := value.(string)
		if len(used) > 0 && filled == textOf(value) && isText == (typeOfAll(filled) == "string") {
			maps.Copy(u.values, used)
			return kept
		}
	}
	return value
}
