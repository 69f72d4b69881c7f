package importer

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"sigs.k8s.io/kustomize/api/konfig"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/remedy"
)

// kindOf returns the kind of an object of one of the old tools, and "" for any other object.
func kindOf(object Tree) string {
	group, _, _ := strings.Cut(get[string](object, "apiVersion"), "/")
	switch kind := get[string](object, "kind"); {
	case group == "helm.cattle.io", group == "fleet.cattle.io":
		return "cattle " + kind
	case strings.HasSuffix(group, ".fluxcd.io"), group == "fluxcd.controlplane.io":
		return "flux " + kind
	case group == "argoproj.io" && slices.Contains([]string{"Application", "ApplicationSet", "AppProject"}, kind),
		kind == "Secret" && labelOf(object, argoSecretType) != "":
		return "argo " + kind
	case labelOf(object, "app.kubernetes.io/part-of") == "flux" && labelOf(object, "app.kubernetes.io/instance") == "flux-system":
		return fluxComponent
	}
	return ""
}

// The results of kindOf that stand for apps, and others that the import looks for.
const (
	fluxKustomization = "flux Kustomization"
	fluxRelease       = "flux HelmRelease"
	argoApplication   = "argo Application"
	argoSet           = "argo ApplicationSet"
	k3sChart          = "cattle HelmChart"

	k3sChartConfig = "cattle HelmChartConfig"
	rancherGitRepo = "cattle GitRepo"
	fluxComponent  = "flux component"
	argoSecretType = "argocd.argoproj.io/secret-type"
)

func isApp(object Tree) bool {
	return slices.Contains([]string{fluxKustomization, fluxRelease, argoApplication, argoSet, k3sChart, k3sChartConfig}, kindOf(object))
}

func labelOf(object Tree, key string) string {
	value, _ := get[Tree](object, "metadata.labels")[key].(string)
	return value
}

func nameOf(object Tree) string { return get[string](object, "metadata.name") }

func isObject(tree Tree) bool { return tree["apiVersion"] != nil && tree["kind"] != nil }

// kustomizationIn returns the path of a directory's kustomization, or "".
func kustomizationIn(files fs.FS, dir string) string {
	for _, name := range konfig.RecognizedKustomizationFileNames() {
		if info, err := fs.Stat(files, path.Join(dir, name)); err == nil && !info.IsDir() {
			return path.Join(dir, name)
		}
	}
	return ""
}

func isKustomizationFile(name string) bool {
	return slices.Contains(konfig.RecognizedKustomizationFileNames(), path.Base(name))
}

// chartOfTemplate returns the directory of the chart that has the file among its templates, or "".
func chartOfTemplate(files fs.FS, name string) string {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if path.Base(dir) != "templates" {
			continue
		}
		if _, err := fs.Stat(files, path.Join(path.Dir(dir), "Chart.yaml")); err == nil {
			return path.Dir(dir)
		}
	}
	return ""
}

// survey is what a first look at all files finds. It has the files' secrets, and so never reaches the output.
type survey struct {
	objects        []Object                   // of the old tools
	appFiles       []string                   // that hold an object for which isApp holds
	unreadable     repo.Findings              // of files that seem to hold such objects
	kustomizations map[string][]string        // the local entries of each, by its directory
	leads          map[string]bool            // the files and kustomizations that lead to apps, once candidates has run
	appCharts      []string                   // directories of charts whose templates hold Applications
	kindsBelow     map[string]map[string]bool // of objects, by each directory above their files
	sources        map[string][]Tree          // Flux's, by kind and name
	namesMain      bool                       // an object follows the default branch
	fluxClusters   []string
	bundles        []string // Rancher Fleet's fleet.yaml
}

var (
	toolGroup       = regexp.MustCompile(`fluxcd\.|argoproj\.io|\.cattle\.io`)
	mainBranch      = regexp.MustCompile(`(?i)(branch|revision)"?: *["']?(main|master|HEAD)\b`)
	applicationKind = regexp.MustCompile(`(?m)^kind: Application(Set)?\s*$`)
)

func newSurvey(files fs.FS) (*survey, error) {
	s, count := &survey{leads: map[string]bool{}, kustomizations: map[string][]string{}, kindsBelow: map[string]map[string]bool{}, sources: map[string][]Tree{}}, 0
	err := fs.WalkDir(files, ".", func(name string, e fs.DirEntry, err error) error {
		switch count++; {
		case err != nil:
			return err
		case count > 4*repo.MaxFiles:
			return remedy.Wrap(fmt.Errorf("more than %d files and directories", 4*repo.MaxFiles), "import a copy that has only the manifests")
		case e.IsDir() && name != "." && (strings.HasPrefix(e.Name(), ".") || e.Name() == "node_modules"):
			return fs.SkipDir
		case !e.IsDir() && (isYAML(name) || isKustomizationFile(name)):
			s.add(files, name)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the old repository: %w", err)
	}
	s.fluxClusters = s.findFluxClusters()
	return s, nil
}

func isYAML(name string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".json"}, path.Ext(name))
}

func (s *survey) add(files fs.FS, name string) {
	data, _ := repo.ReadFile(files, name) // the app that needs an unreadable file reports it
	if chart := chartOfTemplate(files, name); chart != "" {
		if applicationKind.Match(data) {
			s.appCharts = appendNew(s.appCharts, chart)
		}
		return
	}
	switch base := path.Base(name); {
	case isKustomizationFile(name) && !bytes.Contains(data, []byte("\nkind: Kustomization\nmetadata:")):
		k := merge(mappings(parse(data))...)
		s.kustomizations[path.Dir(name)] = slices.Concat(takeTexts(k, "resources"), takeTexts(k, "bases"))
	case (base == "fleet.yaml" || base == "fleet.yml") && !otherKey.Match(data):
		s.bundles = append(s.bundles, name)
	case toolGroup.Match(plaintext.Decode(data)):
		if _, bad := repo.ParseYAML(name, data); len(bad) > 0 {
			s.unreadable = append(s.unreadable, bad[0])
		}
		s.namesMain = s.namesMain || mainBranch.Match(data)
		objects := slices.DeleteFunc(objectsIn(data), func(object Tree) bool { return kindOf(object) == "" })
		for _, object := range objects {
			s.addObject(Object{object, name})
		}
		if slices.ContainsFunc(objects, isApp) {
			s.appFiles = append(s.appFiles, name)
		}
	}
}

func (s *survey) addObject(o Object) {
	s.objects = append(s.objects, o)
	if strings.HasPrefix(get[string](o.Data, "apiVersion"), "source.") {
		key := keyOf(get[string](o.Data, "kind"), "", nameOf(o.Data))
		s.sources[key] = append(s.sources[key], o.Data)
	}
	for dir := o.File; dir != "."; {
		if dir = path.Dir(dir); s.kindsBelow[dir] == nil {
			s.kindsBelow[dir] = map[string]bool{}
		}
		s.kindsBelow[dir][kindOf(o.Data)] = true
	}
}

// objectsIn takes Lists apart, and leaves out the documents that are no objects.
func objectsIn(data []byte) []Tree { return objectsOf(parse(data)) }

func objectsOf(documents []any) (objects []Tree) {
	for _, tree := range mappings(documents) {
		if items := get[[]any](tree, "items"); items != nil && strings.HasSuffix(get[string](tree, "kind"), "List") {
			objects = append(objects, mappings(items)...)
		} else if isObject(tree) {
			objects = append(objects, tree)
		}
	}
	return objects
}

// findFluxClusters returns the directories that follow Flux's convention: those that were bootstrapped, and those in
// clusters/ that have Kustomizations or HelmReleases.
func (s *survey) findFluxClusters() (dirs []string) {
	synced := map[string]bool{} // people add their own Kustomizations below the one of `flux bootstrap`
	for _, o := range s.objects {
		parts := strings.Split(path.Dir(o.File), "/")
		i := slices.Index(parts, "clusters")
		switch kind := kindOf(o.Data); {
		case kind == fluxKustomization && path.Base(o.File) == "gotk-sync.yaml":
			if !synced[o.File] {
				dirs, synced[o.File] = append(dirs, path.Join(".", get[string](o.Data, "spec.path"))), true
			}
		case (kind == fluxKustomization || kind == fluxRelease) && i >= 0 && i+1 < len(parts) && parts[i+1] != "base":
			dirs = append(dirs, path.Join(parts[:i+2]...))
		}
	}
	groups := map[string]bool{} // clusters/ may group its clusters, as in clusters/production/rome
	for _, dir := range dirs {
		for dir = path.Dir(dir); dir != path.Dir(dir); dir = path.Dir(dir) {
			groups[dir] = true
		}
	}
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(dirs))), func(dir string) bool { return groups[dir] })
}

// candidates returns the directories from which the old tool could start, the shallowest first.
func (s *survey) candidates() []string {
	leads := s.leads
	dirs := slices.Clone(s.appCharts)
	for _, file := range s.appFiles {
		leads[file], dirs = true, append(dirs, path.Dir(file))
	}
	for changed := true; changed; {
		changed = false
		for _, dir := range slices.Sorted(maps.Keys(s.kustomizations)) {
			if !leads[dir] && slices.ContainsFunc(s.kustomizations[dir], func(entry string) bool { return leads[path.Join(dir, entry)] }) {
				leads[dir], dirs, changed = true, append(dirs, dir), true
			}
		}
	}
	depth := func(dir string) int { return len(strings.Split(path.Join("x", dir), "/")) }
	slices.Sort(dirs)
	slices.SortStableFunc(dirs, func(a, b string) int { return depth(a) - depth(b) })
	return slices.Compact(dirs)
}
