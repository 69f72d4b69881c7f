package importer

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/gobwas/glob"

	"github.com/atollhq/atoll/fleet/render/marks"
)

// application translates an Application. Each of its sources becomes an app.
func (w *walk) application(p pending) {
	spec := merge(get[Tree](p.Data, "spec"))
	u := w.newUnit(p.parent, p.Object, argoApplication, nameOf(p.Data))
	u.site, u.selector = w.siteAt(take[string](spec, "destination.name"), take[string](spec, "destination.server"), w.home), p.selector
	if p.generated { // so that the clusters' Applications become one app
		u.name = cmp.Or(withoutWord(u.name, u.site), p.parent.name)
		u.key = keyOf(p.parent.key, "", u.name)
	}
	u.dependsOn = w.earlierWave(p)
	base := app{}
	base.Namespace, base.RunHooks = take[string](spec, "destination.namespace"), true
	base.NamespaceLabels = take[Tree](spec, "syncPolicy.managedNamespaceMetadata.labels")
	automated := take[Tree](spec, "syncPolicy.automated")
	if automated == nil || automated["enabled"] == false {
		u.note("Argo CD synced by hand, so the cluster may run something older than the files; sites get each push")
	}
	u.keepUnlessPruned(&base, automated == nil || automated["prune"] == true)
	sources := mappings(take[[]any](spec, "sources"))
	if one := take[Tree](spec, "source"); len(sources) == 0 && one != nil {
		sources = []Tree{one}
	}
	drop(spec, "project info revisionHistoryLimit syncPolicy.retry syncPolicy.syncOptions")
	u.leftOver(spec, map[string]string{"ignoreDifferences": driftNote, "syncPolicy.managedNamespaceMetadata": "sites give a namespace only labels"})
	deployed := slices.DeleteFunc(slices.Clone(sources), func(s Tree) bool { return s["ref"] != nil && s["path"] == nil && s["chart"] == nil })
	u.app = nil
	for i, source := range deployed {
		part := u
		if len(deployed) > 1 {
			name := cmp.Or(get[string](source, "chart"), path.Base(path.Join(u.name, get[string](source, "path"))))
			part = w.newUnit(u, p.Object, fmt.Sprint(u.key, i), u.name+"-"+name)
			part.selector = u.selector
			part.include(u.advice)
		}
		part.app = new(base)
		(&argoSource{walk: w, u: part, application: nameOf(p.Data), all: sources, spec: merge(source)}).translate()
	}
}

func withoutWord(name, word string) string {
	return strings.Trim(strings.Replace("-"+validName(name)+"-", "-"+word+"-", "-", 1), "-")
}

func waveOf(object Tree) int {
	wave, _ := strconv.Atoi(textOf(get[Tree](object, "metadata.annotations")[marks.SyncWave])) // Argo CD takes 0 too
	return wave
}

// earlierWave returns the Applications beside p that are in the wave before its own.
func (w *walk) earlierWave(p pending) (keys []string) {
	latest := 0
	for _, o := range w.objects {
		wave := waveOf(o.Data)
		if kind := kindOf(o.Data); (kind != argoApplication && kind != argoSet) || wave >= waveOf(p.Data) || !slices.Contains(p.parent.files, o.File) {
			continue
		}
		if len(keys) == 0 || wave > latest {
			keys, latest = nil, wave
		}
		if wave == latest {
			keys = append(keys, keyOf(kindOf(o.Data), get[string](o.Data, "metadata.namespace"), nameOf(o.Data)))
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
}

func (s *argoSource) translate() {
	u, url := s.u, take[string](s.spec, "repoURL")
	drop(s.spec, "ref name")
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
		s.spec = merge(s.spec, merge(s.read(path.Join(dir, name))...))
	}
	if plugin := take[Tree](s.spec, "plugin"); plugin != nil {
		u.todo(Unsupported, "the plugin %s is not run", cmp.Or(nameOfRef(plugin), "that Argo CD finds"))
	}
	switch {
	case s.exists(dir, "Chart.yaml") && s.spec["directory"] == nil && (s.spec["helm"] != nil || kustomizationIn(s.input, dir) == ""):
		s.helm(root, dir)
		s.localChart(u, dir)
	case kustomizationIn(s.input, dir) != "" && s.spec["directory"] == nil:
		s.take(u, s.kustomize(u, dir, s.kustomizeEdits()))
	default:
		s.directory(dir)
	}
	u.leftOver(s.spec, nil)
}

func (s *argoSource) remoteChart(url, name string) {
	version, url := takeVersion(s.spec, "targetRevision"), withoutLogin(url)
	switch {
	case strings.HasPrefix(url, "oci://") && (name == "" || path.Base(url) == name):
		s.u.app.Chart = ociChart(url, version)
	case strings.Contains(url, "://"):
		s.u.app.Chart = chart{url, name, version}
	default: // Argo CD names a registry without its scheme
		s.u.app.Chart = chart{"oci://" + url, name, version}
	}
	drop(s.spec, "path")
	s.helm("", "")
	s.u.leftOver(s.spec, nil)
	installsTool(s.u)
}

// helm takes the values. root and dir are empty for a chart from a repository.
func (s *argoSource) helm(root, dir string) {
	a := s.u.app
	a.Release = cmp.Or(take[string](s.spec, "helm.releaseName"), s.application)
	optional := take[bool](s.spec, "helm.ignoreMissingValueFiles")
	for _, name := range takeTexts(s.spec, "helm.valueFiles") {
		from := dir
		if ref, rest, found := strings.Cut(name, "/"); found && strings.HasPrefix(ref, "$") {
			from, name = s.referenced(ref[1:], rest), rest
		} else if strings.HasPrefix(name, "/") {
			from = root
		} else if dir == "" && path.Clean(name) != "values.yaml" {
			s.u.todo(ChartValuesFile, "the values file %s is inside the chart", name)
		}
		if from != "" && (!optional || s.exists(from, name)) {
			s.addValuesFile(s.u, from, name)
		}
	}
	a.Values = merge(mappings(parse([]byte(take[string](s.spec, "helm.values"))))...)
	if object := take[Tree](s.spec, "helm.valuesObject"); object != nil { // replaces values
		a.Values = object
	}
	environment := strings.NewReplacer("${ARGOCD_APP_NAME}", s.application, "${ARGOCD_APP_NAMESPACE}", a.Namespace,
		"$ARGOCD_APP_NAMESPACE", a.Namespace, "$ARGOCD_APP_NAME", s.application)
	for _, parameter := range take[[]any](s.spec, "helm.parameters") {
		value := environment.Replace(textOf(get[any](parameter, "value")))
		if strings.Contains(value, "ARGOCD_") {
			s.u.todo(MissingValues, "the value of %s comes from Argo CD's build environment", nameOfRef(parameter))
			continue
		}
		s.u.setValue(a, nameOfRef(parameter), value, get[bool](parameter, "forceString"))
	}
	drop(s.spec, "helm.version helm.passCredentials helm.skipTests helm.kubeVersion helm.apiVersions")
	if take[bool](s.spec, "helm.skipSchemaValidation") {
		s.u.note("helm.skipSchemaValidation is not carried over: %s", checksNote)
	}
}

// referenced returns the root of the source that $name stands for, or "" after a task.
func (s *argoSource) referenced(name, file string) string {
	for _, source := range s.all {
		if source["ref"] == name {
			return s.locate(s.u, get[string](source, "repoURL"), textOf(source["targetRevision"]), file)
		}
	}
	s.u.todo(Correct, "no source has the ref %s", name)
	return ""
}

func (s *argoSource) kustomizeEdits() Tree {
	spec := get[Tree](s.spec, "kustomize")
	edits := takeEdits(spec, "namePrefix", "nameSuffix", "namespace", "commonAnnotations", "commonLabels", "patches", "components")
	if take[bool](spec, "labelWithoutSelector") && edits["commonLabels"] != nil {
		edits["labels"] = []any{Tree{"pairs": take[Tree](edits, "commonLabels"), "includeTemplates": take[bool](spec, "labelIncludeTemplates")}}
	}
	for _, entry := range mappings(take[[]any](spec, "replicas")) {
		count, _ := strconv.Atoi(textOf(entry["count"])) // Argo CD takes a number in quotes too
		edits["replicas"] = append(get[[]any](edits, "replicas"), Tree{"name": entry["name"], "count": count})
	}
	for _, text := range takeTexts(spec, "images") {
		edits["images"] = append(get[[]any](edits, "images"), imageEntry(text))
	}
	drop(spec, "version forceCommonLabels forceCommonAnnotations kubeVersion apiVersions")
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
	drop(s.spec, "directory.jsonnet")
	if programs, _ := fs.Glob(s.input, path.Join(dir, "*.jsonnet")); len(programs) > 0 {
		s.u.todo(Unsupported, "Jsonnet is not run: %s", programs[0])
	}
	s.take(s.u, s.manifests(s.u, dir, func(name string) bool {
		return (recurse || !strings.Contains(name, "/")) && included(name) && !excluded(name)
	}))
}
