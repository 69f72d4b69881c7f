package importer

import (
	"bytes"
	"cmp"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/fluxcd/pkg/sourceignore"
	"github.com/go-git/go-git/v5/plumbing/format/gitignore"

	"github.com/atollhq/atoll/fleet/render/layerfs"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// kustomize makes a kustomization the unit's app, and returns what the old tool builds of it. Both Flux and Argo CD
// write their settings into the kustomization before they build it; edits has those.
func (w *walk) kustomize(u *unit, dir string, edits Tree) []Object {
	u.app.Engine, u.app.Path, u.wrapper = repo.Kustomize, dir, edits
	w.input.reads = map[string]bool{}
	files, file := layerfs.New(w.input), kustomizationIn(w.input, dir)
	var k Tree
	if file != "" {
		k = merge(w.read(file)...)
	} else {
		file = path.Join(dir, "kustomization.yaml")
		k = merge(mappings(parse(w.generated[file]))...)
		files.Add(file, w.generated[file])
		w.input.reads[file] = true
	}
	if len(edits) > 0 {
		files.Add(file, []byte(toYAML(edited(k, edits))))
	}
	objects, err := w.Kustomize(files, dir)
	if err != nil {
		try := Correct
		if strings.Contains(err.Error(), "://") {
			try = GiveBase
		}
		u.todo(try, "%s cannot be built: %v", dir, err)
		return nil
	}
	read := slices.Sorted(maps.Keys(w.input.reads))
	u.files = append(u.files, read...)
	for _, name := range read {
		if charts := w.input.charts[name]; charts != nil {
			w.inflatedCharts(u, name, charts, edited(k, edits))
		}
	}
	return objects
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
		if value := take[any](spec, key); value != nil && value != "" {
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
func (w *walk) inflatedCharts(parent *unit, file string, k, top Tree) {
	dir := path.Dir(file)
	if path.Join(parent.app.Path) == dir {
		k = edited(k, parent.wrapper)
	}
	for _, entry := range mappings(get[[]any](k, "helmCharts")) {
		entry = merge(entry)
		name, release := take[string](entry, "name"), take[string](entry, "releaseName")
		u := w.newUnit(parent, Object{File: file}, "chart of "+parent.key, cmp.Or(release, name))
		u.selector, u.at = parent.selector, w.input.lineWith(file, "helmCharts")
		a := u.app
		a.Release, a.RunHooks, a.Guards = cmp.Or(release, "release-name"), parent.app.RunHooks, parent.app.Guards
		a.Namespace = cmp.Or(get[string](top, "namespace"), get[string](k, "namespace"), get[string](entry, "namespace"), parent.app.Namespace)
		for _, values := range append([]string{take[string](entry, "valuesFile")}, takeTexts(entry, "additionalValuesFiles")...) {
			if values != "" {
				w.addValuesFile(u, dir, values)
			}
		}
		a.Values = take[Tree](entry, "valuesInline")
		w.transformChart(u, dir, k, 0)
		if path.Join(parent.app.Path) != dir {
			w.transformChart(u, parent.app.Path, top, 0)
		}
		if repository := take[string](entry, "repo"); repository != "" {
			a.Chart = chart{withoutLogin(repository), name, takeVersion(entry, "version")}
		} else {
			w.localChart(u, path.Join(dir, cmp.Or(get[string](k, "helmGlobals.chartHome"), "charts"), name))
		}
		drop(entry, "namespace version includeCRDs skipTests kubeVersion apiVersions")
		u.leftOver(entry, nil)
		installsTool(u)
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
	maps.DeleteFunc(get[Tree](k, "commonAnnotations"), func(key string, _ any) bool { return strings.HasPrefix(key, "argocd.argoproj.io/") })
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

// scanAsFlux returns the entries of the kustomization that Flux generates for a directory without one: its manifests,
// and the directories that have a kustomization. root is that of the source, and ignore its spec.ignore.
func scanAsFlux(files fs.FS, root, dir, ignore string) (entries []string) {
	rules := ignoreRules{files, ".sourceignore", root}
	always := strings.Join([]string{sourceignore.ExcludeVCS, sourceignore.ExcludeCI, sourceignore.ExcludeExtra}, ",")
	_ = fs.WalkDir(files, dir, func(name string, e fs.DirEntry, err error) error { // the build reports a missing directory
		if err != nil || name == dir {
			return err
		}
		entry := strings.TrimPrefix(name, dir+"/")
		ignored := rules.match(name, e.IsDir(), strings.ReplaceAll(always, ",", "\n"), ignore)
		bootstrap := e.Name() == "flux-system" && (rules.exists(name, "gotk-sync.yaml") || path.Base(path.Dir(path.Dir(name))) == "clusters")
		switch {
		case !e.IsDir():
			if !ignored && (path.Ext(name) == ".yaml" || path.Ext(name) == ".yml") {
				entries = append(entries, entry)
			}
		case e.Name() == ".git", bootstrap:
			return fs.SkipDir
		case kustomizationIn(files, name) != "":
			if !rules.match(kustomizationIn(files, name), false, "", ignore) {
				entries = append(entries, entry)
			}
			return fs.SkipDir
		}
		return nil
	})
	return entries
}

// ignoreRules are the files of one name that exclude others as .gitignore does, in root and below.
type ignoreRules struct {
	files      fs.FS
	name, root string
}

func (r ignoreRules) exists(name ...string) bool {
	_, err := fs.Stat(r.files, path.Join(name...))
	return err == nil
}

// match also applies the lines of first and last, as if they were in root.
func (r ignoreRules) match(name string, isDir bool, first, last string) bool {
	parts := strings.Split(strings.TrimPrefix(name, r.root+"/"), "/")
	var patterns []gitignore.Pattern
	add := func(text []byte, domain []string) {
		for line := range bytes.Lines(text) {
			if line := strings.TrimSpace(string(line)); line != "" && !strings.HasPrefix(line, "#") {
				patterns = append(patterns, gitignore.ParsePattern(line, domain))
			}
		}
	}
	add([]byte(first), nil)
	for i := range parts {
		text, _ := repo.ReadFile(r.files, path.Join(r.root, path.Join(parts[:i]...), r.name)) // most directories have none
		add(text, parts[:i])
	}
	add([]byte(last), nil)
	return gitignore.NewMatcher(patterns).Match(parts, isDir)
}
