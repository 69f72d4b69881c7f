package importer

import (
	"cmp"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// startFlux reads a cluster's directory with the Kustomization that `flux bootstrap` has written for it, if there is one.
func (w *walk) startFlux(u *unit, dir string) {
	self := Tree{"metadata": Tree{"name": "flux-system", "namespace": "flux-system"}, "spec": Tree{"prune": true}}
	system := path.Join(dir, "flux-system")
	if w.exists(dir, "gotk-sync.yaml") { // Flux syncs only its own directory, and so leaves nothing out of it
		system = dir
	}
	file := path.Join(system, "gotk-sync.yaml")
	bootstrap, err := w.Kustomize(w.input, system)
	if err != nil { // many repositories lack the kustomization, or both
		for _, object := range w.read(file) {
			bootstrap = append(bootstrap, Object{object, file})
		}
	}
	for _, o := range bootstrap {
		w.apply(o)
		if system != dir && kindOf(o.Data) == "" && o.Data["kind"] != "Secret" && path.Base(o.File) != "gotk-components.yaml" && nameOf(o.Data) != "flux-system" {
			u.shared.todo(Compare, "%s is left out with the directory flux-system", o.File)
		} else if isApp(o.Data) && nameOf(o.Data) != "flux-system" {
			w.queue = append(w.queue, pending{Object: o, written: o.Data, parent: u})
		}
		if kindOf(o.Data) == fluxKustomization && nameOf(o.Data) == "flux-system" {
			self, u.files = o.Data, append(u.files, o.File)
		}
	}
	w.seen[keyOf(fluxKustomization, "flux-system", "flux-system")] = Object{self, file}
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
	spec, namespace := u.review(fields.FluxKustomization, get[Tree](object, "spec")), get[string](object, "metadata.namespace")
	u.ofFlux = true
	takeDependencies(u, spec, fluxKustomization, namespace)
	inside := path.Join(".", take[string](spec, "path"))
	root, dir, ignore := w.fluxDirectory(u, namespace, take[Tree](spec, "sourceRef"), inside)
	if dir == "" {
		if u.app = nil; inside != "." { // so that a directory of that name is not taken for another start
			u.files = append(u.files, w.old.yamlFiles(inside)...)
		}
		return
	}
	if err := w.generateKustomization(root, dir, ignore); err != nil {
		u.todo(Correct, "%s cannot be read: %v", dir, err)
	}
	if take[bool](spec, "ignoreMissingComponents") {
		spec["components"] = slices.DeleteFunc(take[[]any](spec, "components"), func(name any) bool { return !w.exists(dir, textOf(name)) })
	}
	edits := takeEdits(spec, "namePrefix", "nameSuffix", "images", "components", "patches", "patchesStrategicMerge", "patchesJson6902")
	forFlux := merge(edits)
	if u.app.Namespace = take[string](spec, "targetNamespace"); u.app.Namespace != "" {
		edits["namespace"], forFlux["targetNamespace"] = u.app.Namespace, u.app.Namespace
	}
	if u.commonMetadata = take[Tree](spec, "commonMetadata"); !isEmpty(u.commonMetadata) {
		p := metadataPatch(u.commonMetadata)
		edits["patches"] = append(slices.Clone(get[[]any](edits, "patches")), Tree{"target": p.Target, "patch": p.Patch})
	}
	u.keepUnlessPruned(u.app, take[bool](spec, "prune"))
	u.substitution = w.newSubstitution(take[Tree](spec, "postBuild"), namespace)
	drop(spec, "decryption") // each encrypted file gets a task
	u.finishFlux(spec, u.app)
	w.take(u, w.kustomize(u, dir, edits, func(text []byte) ([]byte, error) {
		return fluxGenerate(map[string][]byte{"kustomization.yaml": text}, forFlux)
	}))
}

func (u *unit) withCommonMetadata(object Tree) Tree {
	if isEmpty(u.commonMetadata) {
		return object
	}
	return merge(object, Tree{"metadata": u.commonMetadata})
}

func takeDependencies(u *unit, spec Tree, kind, namespace string) {
	for _, on := range take[[]any](spec, "dependsOn") {
		u.dependsOn = append(u.dependsOn, keyOf(kind, cmp.Or(get[string](on, "namespace"), namespace), nameOfRef(on)))
	}
}

// fluxDirectory returns where the input has a source and a path in it, which are empty after a task, and the source's spec.ignore.
func (w *walk) fluxDirectory(u *unit, namespace string, ref Tree, inside string) (root, dir, ignore string) {
	kind, name := get[string](ref, "kind"), nameOfRef(ref)
	namespace = cmp.Or(get[string](ref, "namespace"), namespace)
	if kind == "ExternalArtifact" {
		if from := w.excerptOf(name); from != nil && from["kind"] != kind {
			return w.fluxDirectory(u, namespace, from, inside)
		}
		if from, dir, found := w.artifactOrigin(name, inside); found && from["kind"] != kind {
			u.shared.todo(Compare, "of an ArtifactGenerator, only the copy of the directory that holds a path is followed")
			return w.fluxDirectory(u, namespace, from, dir)
		}
	}
	source := u.reviewSource(w.lookUpSource(u, kind, namespace, name))
	url, spec := get[string](source, "url"), get[Tree](source, "ref")
	revision := cmp.Or(get[string](spec, "commit"), get[string](spec, "digest"), get[string](spec, "name"), get[string](spec, "semver"),
		get[string](spec, "tag"), get[string](spec, "branch"))
	switch {
	case name == "flux-system" && (kind != "GitRepository" || url == ""):
		root = "."
	case source == nil && kind == "GitRepository" && w.Sources[name] == nil && w.exists(path.Join(".", inside)):
		root = "."
		u.shared.todo(Compare, "GitRepository %s is not in this repository, and was taken for this one", name)
	case source == nil && w.Sources[name] == nil:
		u.todo(GiveSource, "%s %s is not in this repository, so its name stands for the URL", kind, name)
	default:
		if name == "flux-system" {
			w.ownURLs = appendNew(slices.Clip(w.ownURLs), url)
		}
		root = w.locate(u, cmp.Or(url, name), revision, inside)
	}
	return root, w.within(u, root, inside), get[string](source, "ignore")
}

var capture = regexp.MustCompile(`\{\w+\}`) // of a pathPattern

// excerptOf returns the one source of an artifact that has whole directories of it in their own places, or nil.
func (w *walk) excerptOf(name string) Tree {
	for _, o := range w.objects {
		sources := mappings(get[[]any](o.Data, "spec.sources"))
		for _, artifact := range mappings(get[[]any](o.Data, "spec.artifacts")) {
			named, _ := path.Match(capture.ReplaceAllString(nameOfRef(artifact), "*"), name) // an invalid name matches nothing
			if named && len(sources) == 1 && !slices.ContainsFunc(mappings(get[[]any](artifact, "copy")), func(step Tree) bool {
				return len(step) != 2 || step["from"] != "@"+get[string](sources[0], "alias")+strings.TrimPrefix(get[string](step, "to"), "@artifact")+"**"
			}) {
				return merge(Tree{"namespace": get[string](o.Data, "metadata.namespace")}, sources[0])
			}
		}
	}
	return nil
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
		translation: &u.translation, in: Flux{App: &repo.App{Namespace: cmp.Or(namespace, "default")}}, Variant: Variant{Object: p.Data},
		spec:   u.review(fields.FluxRelease, get[Tree](p.Data, "spec")),
		lookUp: func(kind, namespace, name string) Tree { return w.lookUpSource(u, kind, namespace, name) },
		locate: func(ref Tree, inside string) string {
			_, dir, _ := w.fluxDirectory(u, namespace, ref, inside)
			return dir
		},
	}
	u.skipsCRDs = take[bool](o.spec, "install.skipCRDs") || take[string](o.spec, "install.crds") == "Skip"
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
	p.parent.substitution.review(u, p.written)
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
			if v.ofSite && isVariableName(r.name) && !r.modified && !openValue.MatchString(v.text) {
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
