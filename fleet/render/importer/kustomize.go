package importer

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
	"github.com/atollhq/atoll/fleet/render/layerfs"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// build is the result of kustomize, which the clusters with the same settings share.
type build struct {
	objects      []Object
	read         []string
	err          error
	addsMetadata bool
}

// kustomize makes a kustomization the unit's app, and returns what the old tool builds of it. Both Flux and Argo CD write
// their settings into the kustomization before they build it: edits has those, and edit is the tool's own code for that, or nil.
func (w *walk) kustomize(u *unit, dir string, edits Tree, edit func([]byte) ([]byte, error)) []Object {
	u.app.Engine, u.app.Path, u.wrapper = repo.Kustomize, dir, edits
	file, key := cmp.Or(kustomizationIn(w.input, dir), path.Join(dir, "kustomization.yaml")), fmt.Sprint(dir, edit == nil, edits)
	b, known := w.builds[key]
	if !known {
		b = w.build(file, edits, edit)
		w.builds[key] = b
		w.findFolded(b.read)
	}
	if b.err != nil {
		try := Correct
		if strings.Contains(b.err.Error(), "://") {
			try = GiveBase
		}
		u.todo(try, "%s cannot be built: %v", dir, b.err)
		return nil
	}
	u.files = append(u.files, b.read...)
	if b.addsMetadata {
		u.note("buildMetadata has no effect: objects get no labels or annotations about their origin")
	}
	for _, name := range b.read {
		if charts := w.input.charts[name]; charts != nil {
			w.inflatedCharts(u, name, charts, edited(merge(w.read(file)...), edits), b.objects)
		}
	}
	return b.objects
}

func (w *walk) build(file string, edits Tree, edit func([]byte) ([]byte, error)) (b build) {
	dir, text := path.Dir(file), w.generated[file]
	if visits := w.countVisits(dir, map[string]int{}); visits > maxVisits {
		return build{err: fmt.Errorf("it includes kustomizations more than %d times", maxVisits)}
	}
	w.input.reads = map[string]bool{file: true}
	if text == nil {
		text, b.err = repo.ReadFile(w.input, file)
	}
	switch {
	case b.err != nil:
	case edit != nil && len(edits) > 0:
		text, b.err = edit(text)
	case len(edits) > 0:
		text = []byte(toYAML(edited(merge(mappings(parse(text))...), edits)))
	}
	if b.err == nil {
		files := layerfs.New(w.input)
		files.Add(file, text)
		b.objects, b.err = w.Kustomize(files, dir)
	}
	k := merge(w.read(file)...)
	byFlux := edit != nil && len(k) > 0 && isEmpty(k["resources"]) // its generator sets buildMetadata then
	b.addsMetadata = byFlux || !isEmpty(k["buildMetadata"])
	b.read = slices.Sorted(maps.Keys(w.input.reads))
	return b
}

// maxVisits ends bases that double at each level, for which kustomize would need hours.
const maxVisits = 2000

// countVisits returns how many kustomizations a build reads, each as often as it is included.
func (w *walk) countVisits(dir string, counted map[string]int) int {
	if _, known := counted[dir]; known {
		return counted[dir]
	}
	counted[dir] = 0 // the build reports a cycle
	k, count := merge(mappings(w.old.parse(w.generated[path.Join(dir, "kustomization.yaml")]))...), 1
	if file := kustomizationIn(w.input, dir); file != "" {
		k = merge(w.read(file)...)
	} else if len(k) == 0 {
		return 0
	}
	for _, entry := range slices.Concat(takeTexts(k, "resources"), takeTexts(k, "bases"), takeTexts(k, "components")) {
		count = min(count+w.countVisits(path.Join(dir, entry), counted), maxVisits+1)
	}
	counted[dir] = count
	return count
}

// edited adds to the lists of a kustomization, and replaces its other keys and its images of the same name.
func edited(k, edits Tree) Tree {
	k = merge(k)
	for key, value := range edits {
		added, isList := value.([]any)
		if !isList {
			k = merge(k, Tree{key: value})
			continue
		}
		k[key] = append(slices.DeleteFunc(slices.Clone(get[[]any](k, key)), func(old any) bool {
			name := get[string](old, "name")
			return name != "" && slices.ContainsFunc(added, func(item any) bool { return get[string](item, "name") == name })
		}), added...)
	}
	return k
}

// takeEdits moves the keys that are set from a spec to the edits of a kustomization.
func takeEdits(spec Tree, keys ...string) Tree {
	edits := Tree{}
	for _, key := range keys {
		if value := take[any](spec, key); !isEmpty(value) {
			edits[key] = value
		}
	}
	return edits
}

// metadataPatch labels and annotates objects, but not their pod templates as kustomize's commonAnnotations would.
func metadataPatch(metadata Tree) patch {
	return patch{Target: Tree{"name": ".*"}, Patch: toYAML(Tree{"kind": "any", "metadata": merge(metadata, Tree{"name": "any"})})}
}

// inflatedCharts makes apps of the helmCharts of a kustomization. top is the kustomization at which the build began.
func (w *walk) inflatedCharts(parent *unit, file string, k, top Tree, beside []Object) {
	dir := path.Dir(file)
	if path.Join(parent.app.Path) == dir {
		k = edited(k, parent.wrapper)
	}
	if k["configMapGenerator"] != nil || k["secretGenerator"] != nil {
		parent.note("generated objects have no hash in their names, so that the chart's references find them")
	}
	for _, entry := range mappings(get[[]any](k, "helmCharts")) {
		u := w.newUnit(parent, Object{File: file}, "chart of "+parent.key, cmp.Or(get[string](entry, "releaseName"), nameOfRef(entry)))
		u.selectors, u.annotations, u.at = parent.selectors, parent.annotations, w.input.lineWith(file, "helmCharts")
		entry = u.review(fields.KustomizeChart, entry)
		name, release := take[string](entry, "name"), take[string](entry, "releaseName")
		u.skipsCRDs, u.app.APIVersions = !take[bool](entry, "includeCRDs"), takeTexts(entry, "apiVersions")
		a := u.app
		a.Release, a.RunHooks, a.Guards = cmp.Or(release, "release-name"), parent.app.RunHooks, parent.app.Guards
		a.Namespace = cmp.Or(get[string](entry, "namespace"), get[string](top, "namespace"), get[string](k, "namespace"))
		if a.Namespace == "" && cmp.Or(parent.app.Namespace, "default") != "default" {
			u.todo(Compare, "kustomize gave the chart no namespace, so its .Release.Namespace was Helm's default, and is now %s", parent.app.Namespace)
		}
		a.Namespace = cmp.Or(a.Namespace, parent.app.Namespace)
		if values := take[string](entry, "valuesFile"); values != "" {
			w.addValuesFile(u, dir, values)
		}
		a.Values = take[Tree](entry, "valuesInline")
		for _, values := range takeTexts(entry, "additionalValuesFiles") { // these win over the inline values
			w.addValuesFile(u, dir, values)
			a.Values = filter(a.Values, merge(w.read(path.Join(dir, values))...), func(inFile, _ bool) bool { return !inFile })
		}
		w.reportHashedNames(u, beside, entry["repo"] == nil)
		if outer := cmp.Or(parent.app.Namespace, a.Namespace); outer != a.Namespace {
			u.todo(Compare, "objects of the chart that name no namespace go to %s, and with some versions of kustomize went to %s", a.Namespace, outer)
		}
		w.transformChart(u, dir, k, 0)
		if path.Join(parent.app.Path) != dir {
			w.transformChart(u, parent.app.Path, top, 0)
		}
		if repository := take[string](entry, "repo"); repository != "" {
			a.Chart = chart{withoutLogin(repository), name, takeVersion(entry, "version")}
		} else {
			w.localChart(u, path.Join(dir, cmp.Or(get[string](k, "helmGlobals.chartHome"), "charts"), name))
		}
		drop(entry, "namespace version valuesMerge")
		u.leftOver(entry)
		installsTool(u)
	}
}

var hashedName = regexp.MustCompile(`^(.+)-[bcdfghkmt2456789]{10}$`)

// reportHashedNames names the generated objects that a chart may refer to: kustomize no longer adds the hash to its references.
func (w *walk) reportHashedNames(u *unit, beside []Object, isLocal bool) {
	values := toYAML(u.app.Values)
	for _, file := range u.app.ValuesFiles {
		values += toYAML(w.read(file))
	}
	for _, o := range beside {
		name := hashedName.FindStringSubmatch(nameOf(o.Data))
		if name != nil && (o.Data["kind"] == "ConfigMap" || o.Data["kind"] == "Secret") && (isLocal || strings.Contains(values, name[1])) {
			u.todo(ChartOutput, "the chart's references to the generated %s %s no longer get its hash", o.Data["kind"], name[1])
		}
	}
}

// maxComponentDepth ends a cycle of components.
const maxComponentDepth = 10

// transformChart turns what a kustomization in dir does to a chart's output into patches, and reports the rest.
func (w *walk) transformChart(u *unit, dir string, k Tree, depth int) {
	k = merge(k)
	for _, name := range takeTexts(k, "components") {
		if file := kustomizationIn(w.input, path.Join(dir, name)); file != "" && depth < maxComponentDepth {
			w.transformChart(u, path.Dir(file), merge(w.read(file)...), depth+1)
		} else {
			u.todo(ChartOutput, "the component %s no longer applies to the chart's objects", withoutLogin(name))
		}
	}
	for _, p := range patchesOf(take[[]any](k, "patches"), dir) {
		if p.Target != nil { // the others have found their objects without the chart
			u.app.Patches, u.files = append(u.app.Patches, p), append(u.files, p.Path)
		}
	}
	k["labels"] = slices.DeleteFunc(slices.Clone(get[[]any](k, "labels")), func(entry any) bool {
		onlyMetadata := !get[bool](entry, "includeSelectors") && !get[bool](entry, "includeTemplates") && get[any](entry, "fields") == nil
		if onlyMetadata {
			u.app.Patches = append(u.app.Patches, metadataPatch(Tree{"labels": get[Tree](entry, "pairs")}))
		}
		return onlyMetadata
	})
	if annotations := get[Tree](k, "commonAnnotations"); len(annotations) > 0 &&
		!slices.ContainsFunc(slices.Collect(maps.Keys(annotations)), func(key string) bool { return !toolMark.MatchString(key) }) {
		// kustomize also puts them on pod templates, where marks mean nothing.
		u.app.Patches = append(u.app.Patches, metadataPatch(Tree{"annotations": take[Tree](k, "commonAnnotations")}))
	}
	for _, key := range strings.Fields("namePrefix nameSuffix commonLabels commonAnnotations labels images replicas replacements " +
		"patchesStrategicMerge patchesJson6902 transformers") {
		if len(childrenOf(k[key])) > 0 || get[string](k, key) != "" {
			u.todo(ChartOutput, "%s of the kustomization no longer applies to the chart's objects", key)
		}
	}
}

func (w *walk) addValuesFile(u *unit, dir, name string) {
	file := path.Join(dir, name)
	if !w.exists(file) {
		u.todo(MissingValues, "the values of %s are not in this repository", withoutLogin(name))
		return
	}
	u.app.ValuesFiles, u.files = append(u.app.ValuesFiles, file), append(u.files, file)
}
