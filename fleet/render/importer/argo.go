package importer

import (
	"bytes"
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/gobwas/glob"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
	"github.com/atollhq/atoll/fleet/render/marks"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
)

// application translates an Application. Each of its sources becomes an app.
func (w *walk) application(p pending) {
	u := w.newUnit(p.parent, p.Object, argoApplication, nameOf(p.Data))
	spec := u.review(fields.ArgoApplication, get[Tree](p.Data, "spec"))
	name, server := take[string](spec, "destination.name"), take[string](spec, "destination.server")
	if u.site, u.selectors = w.siteAt(name, server, w.home), []string{p.selector}; name+server == "" || strings.Contains(name+server, "{{") {
		u.todo(Correct, "the destination names no cluster")
	}
	if p.generated { // so that the clusters' Applications become one app
		u.name = cmp.Or(withoutWord(u.name, u.site), p.parent.name)
		u.key = keyOf(p.parent.key, "", u.name)
	}
	u.dependsOn = w.earlierWave(p)
	base := app{}
	base.Namespace, base.RunHooks = take[string](spec, "destination.namespace"), true
	base.NamespaceLabels = take[Tree](spec, "syncPolicy.managedNamespaceMetadata.labels")
	automated := take[Tree](spec, "syncPolicy.automated")
	if get[any](p.Data, "spec.syncPolicy.automated") == nil || automated["enabled"] == false {
		u.note("Argo CD synced by hand, so the cluster may run something older than the files; sites get each push")
	}
	u.keepUnlessPruned(&base, automated == nil || automated["prune"] == true)
	base.Guards.KeepOnRemoval, u.annotations = base.Guards.KeepOnRemoval || p.preserved, map[string]string{}
	for _, option := range takeTexts(spec, "syncPolicy.syncOptions") {
		honoured, _ := marks.Read(Tree{"metadata": Tree{"annotations": Tree{"argocd.argoproj.io/sync-options": option}}})
		for _, mark := range honoured {
			u.annotations[mark.Ours.Key] = mark.Ours.Value
		}
	}
	sources := mappings(take[[]any](spec, "sources"))
	if one := take[Tree](spec, "source"); len(sources) == 0 && one != nil {
		sources = []Tree{one}
	}
	if u.leftOver(spec); len(sources) == 0 {
		u.todo(Correct, "the Application has no source")
	}
	deployed := slices.DeleteFunc(slices.Clone(sources), func(s Tree) bool { return s["ref"] != nil && isEmpty(s["path"]) && isEmpty(s["chart"]) })
	u.app = nil
	for i, source := range deployed {
		part := u
		if len(deployed) > 1 {
			name := cmp.Or(get[string](source, "chart"), path.Base(path.Join(u.name, get[string](source, "path"))))
			part = w.newUnit(u, p.Object, fmt.Sprint(u.key, i), u.name+"-"+name)
			part.selectors, part.annotations = u.selectors, u.annotations
			part.include(u.advice)
		}
		part.app = new(base)
		s := &argoSource{walk: w, u: part, application: nameOf(p.Data), all: sources, spec: part.review(fields.ArgoSource, source)}
		s.environment = map[string]string{
			"$": "$", "ARGOCD_APP_NAME": s.application, "ARGOCD_APP_NAMESPACE": base.Namespace, "ARGOCD_APP_PROJECT_NAME": get[string](p.Data, "spec.project"),
			"ARGOCD_APP_SOURCE_PATH": textOf(source["path"]), "ARGOCD_APP_SOURCE_REPO_URL": withoutLogin(textOf(source["repoURL"])),
			"ARGOCD_APP_SOURCE_TARGET_REVISION": textOf(source["targetRevision"]),
		}
		s.translate()
	}
}

func withoutWord(name, word string) string {
	return strings.Trim(strings.Replace("-"+validName(name)+"-", "-"+word+"-", "-", 1), "-")
}

func waveOf(object Tree) int {
	wave, _ := strconv.Atoi(textOf(get[Tree](object, "metadata.annotations")[marks.SyncWave])) // Argo CD takes 0 too
	return wave
}

func (w *walk) addToWave(holder *unit, object Tree) {
	if kind := kindOf(object); kind == argoApplication || kind == argoSet {
		if w.waves[holder] == nil {
			w.waves[holder] = map[int][]string{}
		}
		w.waves[holder][waveOf(object)] = append(w.waves[holder][waveOf(object)], keyOf(kind, get[string](object, "metadata.namespace"), nameOf(object)))
	}
}

// earlierWave returns the Applications beside p that are in the wave before its own.
func (w *walk) earlierWave(p pending) (keys []string) {
	for _, wave := range slices.Sorted(maps.Keys(w.waves[p.parent])) {
		if wave < waveOf(p.Data) {
			keys = w.waves[p.parent][wave]
		}
	}
	return keys
}

// argoSource is the translation of one source of an Application.
type argoSource struct {
	*walk
	u           *unit
	application string
	all         []Tree // the Application's sources
	spec        Tree   // what is not translated yet
	environment map[string]string
}

func (s *argoSource) translate() {
	u, url := s.u, take[string](s.spec, "repoURL")
	drop(s.spec, "ref")
	if name := take[string](s.spec, "chart"); name != "" || strings.HasPrefix(url, "oci://") {
		s.remoteChart(url, name)
		return
	}
	inside := take[string](s.spec, "path")
	root := s.locate(u, url, textOf(take[any](s.spec, "targetRevision")), inside)
	dir := s.within(u, root, inside)
	if dir == "" {
		u.app = nil
		return
	}
	for _, name := range []string{".argocd-source.yaml", ".argocd-source-" + s.application + ".yaml"} {
		s.spec = merge(s.spec, u.review(fields.ArgoSource, merge(s.read(path.Join(dir, name))...)))
	}
	drop(s.spec, "repoURL path chart targetRevision") // those files cannot change them
	if plugin := take[Tree](s.spec, "plugin"); plugin != nil && !s.runsKustomize(nameOfRef(plugin)) {
		u.todo(Unsupported, "the plugin %s is not run", cmp.Or(nameOfRef(plugin), "that Argo CD finds"))
	}
	plain, isKustomization := !isEmpty(s.spec["directory"]), kustomizationIn(s.input, dir) != ""
	switch {
	case !isEmpty(s.spec["helm"]) || (!plain && !isKustomization && s.exists(dir, "Chart.yaml")):
		s.helm(root, dir)
		s.localChart(u, dir)
	case !plain && isKustomization:
		s.take(u, s.kustomize(u, dir, s.kustomizeEdits(dir), nil))
	default:
		s.directory(dir)
	}
	u.leftOver(s.spec)
}

func (s *argoSource) kustomizeEdits(dir string) Tree {
	spec := merge(take[Tree](s.spec, "kustomize"))
	defer func() { s.u.leftOver(Tree{"kustomize": spec}) }()
	if take[bool](spec, "ignoreMissingComponents") {
		spec["components"] = slices.DeleteFunc(take[[]any](spec, "components"), func(name any) bool { return kustomizationIn(s.input, path.Join(dir, textOf(name))) == "" })
	}
	spec["commonLabels"] = mapTexts(spec["commonLabels"], s.expand)
	if take[bool](spec, "commonAnnotationsEnvsubst") {
		spec["commonAnnotations"] = mapTexts(spec["commonAnnotations"], s.expand)
	}
	edits := takeEdits(spec, "namePrefix", "nameSuffix", "namespace", "commonAnnotations", "commonLabels", "patches", "components")
	if take[bool](spec, "labelWithoutSelector") && edits["commonLabels"] != nil {
		edits["labels"] = []any{Tree{"pairs": take[Tree](edits, "commonLabels"), "includeTemplates": take[bool](spec, "labelIncludeTemplates")}}
	}
	for _, entry := range mappings(take[[]any](spec, "replicas")) {
		count, _ := strconv.Atoi(textOf(entry["count"])) // Argo CD takes a number in quotes too
		edits["replicas"] = append(get[[]any](edits, "replicas"), Tree{"name": entry["name"], "count": count})
	}
	for _, text := range takeTexts(spec, "images") {
		edits["images"] = append(get[[]any](edits, "images"), imageEntry(s.expand(text)))
		if strings.Contains(text, "*") {
			s.u.todo(Compare, "the * in the image %s is not filled in", text)
		}
	}
	drop(spec, "labelIncludeTemplates")
	return edits
}

// imageEntry reads [OLD=]NAME[:TAG][@DIGEST], as `kustomize edit set image` does.
func imageEntry(text string) Tree {
	entry := Tree{}
	old, image, renamed := strings.Cut(text, "=")
	if !renamed {
		image = text
	}
	image, digest, _ := strings.Cut(image, "@")
	if colon := strings.LastIndex(image, ":"); colon > strings.LastIndex(image, "/") {
		image, entry["newTag"] = image[:colon], image[colon+1:]
	}
	if digest != "" {
		entry["digest"] = digest
	}
	entry["name"] = image
	if renamed {
		entry["name"], entry["newName"] = old, image
	}
	return entry
}

func (s *argoSource) directory(dir string) {
	recurse := take[bool](s.spec, "directory.recurse")
	matches := func(key string, unset bool) func(string) bool {
		pattern := take[string](s.spec, key)
		compiled, err := glob.Compile(pattern)
		if err != nil {
			s.u.todo(Correct, "%s is not a pattern", key)
		}
		return func(name string) bool {
			return (pattern == "" && unset) || (pattern != "" && err == nil && compiled.Match(name))
		}
	}
	included, excluded := matches("directory.include", true), matches("directory.exclude", false)
	accept := func(name string) bool {
		return (recurse || !strings.Contains(name, "/")) && included(name) && !excluded(name)
	}
	_ = fs.WalkDir(s.input, dir, func(file string, _ fs.DirEntry, err error) error { // the caller has found the directory
		if path.Ext(file) == ".jsonnet" && accept(strings.TrimPrefix(file, dir+"/")) {
			s.u.todo(Unsupported, "Jsonnet is not run: %s", file)
			return fs.SkipAll
		}
		return err
	})
	s.take(s.u, s.manifests(s.u, dir, func(name string) bool {
		if !accept(name) {
			return false
		}
		data, _ := repo.ReadFile(s.input, path.Join(dir, name)) // manifests reports it
		return !bytes.Contains(textfile.Decode(data), []byte("+argocd:skip-file-rendering"))
	}))
}
