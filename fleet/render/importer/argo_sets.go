package importer

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	gotemplate "text/template"

	"github.com/Masterminds/sprig/v3"
	"github.com/gobwas/glob"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// parameters are what a generator gives for one Application.
type parameters struct {
	values   Tree   // as a Go template sees them
	flat     Tree   // the names that differ without goTemplate
	template Tree   // the generator's changes to the set's template
	selector string // by which a cluster generator has chosen the cluster
}

// applicationSet is the expansion of one ApplicationSet.
type applicationSet struct {
	*walk
	u          *unit
	goTemplate bool
	options    []string
}

func (w *walk) applicationSet(p pending) {
	spec := merge(get[Tree](p.Data, "spec"))
	u := w.newUnit(p.parent, p.Object, argoSet, nameOf(p.Data))
	u.app, u.dependsOn = nil, w.earlierWave(p)
	s := &applicationSet{walk: w, u: u, goTemplate: take[bool](spec, "goTemplate"), options: takeTexts(spec, "goTemplateOptions")}
	template, patch := take[Tree](spec, "template"), take[string](spec, "templatePatch")
	for _, generator := range mappings(take[[]any](spec, "generators")) {
		for _, one := range s.generate(generator) {
			filled, err := s.fill(merge(template, one.template), one)
			changes, patchErr := s.fillText(patch, one)
			if err := cmp.Or(err, patchErr); err != nil {
				u.todo(Correct, "the template fails: %v", err)
				continue
			}
			object, _ := filled.(Tree)
			object = merge(object, merge(mappings(parse([]byte(changes)))...), Tree{
				"apiVersion": p.Data["apiVersion"], "kind": "Application", "metadata": Tree{"namespace": get[string](p.Data, "metadata.namespace")},
			})
			w.input.places[keyOf(p.File, "Application", nameOf(object))] = u.at
			w.queue = append(w.queue, pending{Object: Object{object, p.File}, parent: u, generated: true, selector: one.selector})
		}
	}
	drop(spec, "syncPolicy ignoreApplicationDifferences preservedFields applyNestedSelectors")
	u.leftOver(spec, map[string]string{"strategy": wavesNote})
}

func (s *applicationSet) generate(generator Tree) (all []parameters) {
	generator = merge(generator)
	filter := s.selector(take[Tree](generator, "selector"))
	for _, kind := range slices.Sorted(maps.Keys(generator)) {
		spec := get[Tree](generator, kind)
		var found []parameters
		switch {
		case kind == "list" && spec["elementsYaml"] == nil:
			for _, element := range mappings(get[[]any](spec, "elements")) {
				found = append(found, parameters{values: element})
			}
		case kind == "clusters":
			found = s.clusterParameters(spec)
		case kind == "git":
			found = s.gitParameters(spec)
		case kind == "matrix":
			found = s.matrix(mappings(get[[]any](spec, "generators")))
		default:
			s.u.todo(Unsupported, "the generator %s is not read", kind)
		}
		for _, one := range found {
			one.template = merge(one.template, get[Tree](spec, "template"))
			if values, err := s.fill(spec["values"], one); err == nil && values != nil {
				one.values = merge(one.values, Tree{"values": values})
			}
			if filter.Matches(labels.Set(one.names())) {
				all = append(all, one)
			}
		}
	}
	return all
}

func (s *applicationSet) selector(tree Tree) labels.Selector {
	selector, err := selectorOf(tree)
	if err != nil {
		s.u.todo(Correct, "a selector is not valid: %v", err)
		return labels.Nothing()
	}
	return selector
}

// matrix lets the second generator use the parameters of the first.
func (s *applicationSet) matrix(generators []Tree) (all []parameters) {
	if len(generators) != 2 {
		s.u.todo(Correct, "a matrix needs two generators")
		return nil
	}
	for _, a := range s.generate(generators[0]) {
		second := generators[1]
		if filled, err := s.fill(second, a); err == nil { // otherwise the templates are for the second one's own values
			second, _ = filled.(Tree)
		}
		for _, b := range s.generate(second) {
			if len(all) < maxUnits {
				all = append(all, parameters{merge(b.values, a.values), merge(b.flat, a.flat), nil, cmp.Or(a.selector, b.selector)})
			}
		}
	}
	return all
}

func (s *applicationSet) clusterParameters(spec Tree) (all []parameters) {
	selector, clusters := s.selector(get[Tree](spec, "selector")), maps.Clone(s.clusters)
	if len(clusters) == 0 {
		s.u.todo(GiveFile, "the cluster generator needs Argo CD's list of clusters")
		return nil
	}
	if selector.Empty() && s.homeSite(defaultSite) == defaultSite { // Argo CD's own cluster needs no Secret
		clusters[s.home] = &cluster{name: "in-cluster", server: inCluster}
	}
	tree := func(from map[string]string) Tree {
		to := Tree{}
		for key, value := range from {
			to[key] = value
		}
		return to
	}
	for _, site := range slices.Sorted(maps.Keys(clusters)) {
		if c := clusters[site]; selector.Matches(labels.Set(c.labels)) {
			all = append(all, parameters{selector: selector.String(), values: Tree{
				"name": c.name, "nameNormalized": normalize(c.name), "server": c.server,
				"metadata": Tree{"labels": tree(c.labels), "annotations": tree(c.annotations)},
			}})
		}
	}
	return all
}

var notInDNSName = regexp.MustCompile(`[^-a-z0-9.]`)

func normalize(name string) string {
	return strings.Trim(notInDNSName.ReplaceAllString(strings.ToLower(name), "-"), "-.")
}

func (s *applicationSet) gitParameters(spec Tree) (all []parameters) {
	directories := get[[]any](spec, "directories")
	entries := mappings(slices.Concat(directories, get[[]any](spec, "files")))
	if len(entries) == 0 {
		return nil
	}
	fixed := regexp.MustCompile(`[^/]*[*?\[{].*`).ReplaceAllString(get[string](entries[0], "path"), "")
	root := s.locate(s.u, get[string](spec, "repoURL"), textOf(spec["revision"]), fixed)
	if root == "" {
		return nil
	}
	_ = fs.WalkDir(s.input, root, func(name string, e fs.DirEntry, err error) error { // locate has found the root
		inside := strings.TrimPrefix(name, root+"/")
		switch {
		case err != nil || name == root:
		case e.IsDir() && (strings.HasPrefix(e.Name(), ".") || name == otherSources):
			return fs.SkipDir
		case e.IsDir() != (len(directories) > 0) || !selects(entries, inside, e.IsDir()):
		case e.IsDir():
			all = append(all, pathParameters(spec, inside, ""))
		default:
			s.u.files = append(s.u.files, name)
			data, _ := repo.ReadFile(s.input, name) // an unreadable file has no parameters, and the template then fails
			for _, content := range parse(data) {
				list, _ := content.([]any)
				for _, values := range mappings(append(list, content)) {
					one := pathParameters(spec, path.Dir(inside), path.Base(inside))
					one.values = merge(values, one.values)
					all = append(all, one)
				}
			}
		}
		return err
	})
	return all
}

// selects lets an excluding entry win. In a pattern for files, * also stands for slashes, as in `git ls-files`.
func selects(entries []Tree, name string, isDir bool) (selected bool) {
	for _, entry := range entries {
		pattern := path.Clean(get[string](entry, "path"))
		matches, _ := path.Match(pattern, name) // Argo CD passes over an invalid pattern too
		if compiled, err := glob.Compile(strings.ReplaceAll(pattern, "**/", "*")); err == nil && !isDir {
			matches = compiled.Match(name)
		}
		if matches && entry["exclude"] == true {
			return false
		}
		selected = selected || matches
	}
	return selected
}

func pathParameters(spec Tree, dir, file string) parameters {
	about := Tree{"path": dir, "basename": path.Base(dir), "basenameNormalized": normalize(path.Base(dir)), "segments": strings.Split(dir, "/")}
	if file != "" {
		about["filename"], about["filenameNormalized"] = file, normalize(file)
	}
	p := parameters{values: Tree{"path": about}, flat: Tree{"path": dir}}
	for i, segment := range strings.Split(dir, "/") {
		p.flat[fmt.Sprintf("path[%d]", i)] = segment
	}
	if prefix := get[string](spec, "pathParamPrefix"); prefix != "" {
		p.values, p.flat = Tree{prefix: p.values}, Tree{prefix: p.flat}
	}
	return p
}

// names returns the parameters as a template without goTemplate has them.
func (p parameters) names() map[string]string {
	all := map[string]string{}
	var add func(prefix string, tree Tree)
	add = func(prefix string, tree Tree) {
		for key, value := range tree {
			if inner, ok := value.(Tree); ok {
				add(prefix+key+".", inner)
			} else {
				all[prefix+key] = textOf(value)
			}
		}
	}
	add("", p.values)
	add("", p.flat)
	return all
}

// fill renders each key and string of a tree.
func (s *applicationSet) fill(node any, p parameters) (any, error) {
	var problems []error
	filled := func(node any) any {
		value, err := s.fill(node, p)
		problems = append(problems, err)
		return value
	}
	switch x := node.(type) {
	case Tree:
		tree := Tree{}
		for _, key := range slices.Sorted(maps.Keys(x)) {
			tree[textOf(filled(key))] = filled(x[key])
		}
		return tree, cmp.Or(problems...)
	case []any:
		list := make([]any, len(x))
		for i := range x {
			list[i] = filled(x[i])
		}
		return list, cmp.Or(problems...)
	case string:
		return s.fillText(x, p)
	}
	return node, nil
}

var plainParameter = regexp.MustCompile(`\{\{[^{}]*\}\}`)

func (s *applicationSet) fillText(text string, p parameters) (string, error) {
	if !strings.Contains(text, "{{") {
		return text, nil
	}
	if !s.goTemplate {
		names := p.names()
		return plainParameter.ReplaceAllStringFunc(text, func(tag string) string {
			if value, known := names[strings.Trim(tag, "{} ")]; known {
				return value
			}
			return tag
		}), nil
	}
	functions := sprig.HermeticTxtFuncMap() // without the environment, the network and chance
	functions["normalize"] = normalize
	functions["toYaml"] = func(value any) string { return strings.TrimSuffix(toYAML(value), "\n") }
	functions["fromYaml"] = func(text string) Tree { return merge(mappings(parse([]byte(text)))...) }
	t, err := gotemplate.New("").Funcs(functions).Parse(text)
	if err != nil {
		return "", err
	}
	if slices.Contains(s.options, "missingkey=error") {
		t.Option("missingkey=error")
	}
	var out boundedText
	err = t.Execute(&out, p.values)
	return out.String(), err
}

// boundedText ends a template that writes without end.
type boundedText struct{ strings.Builder }

func (b *boundedText) Write(p []byte) (int, error) {
	if b.Len()+len(p) > repo.MaxFileBytes {
		return 0, errors.New("the result is too long")
	}
	return b.Builder.Write(p)
}
