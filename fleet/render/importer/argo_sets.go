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
	"sync"
	gotemplate "text/template"

	"github.com/Masterminds/sprig/v3"
	"github.com/gobwas/glob"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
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
	u := w.newUnit(p.parent, p.Object, argoSet, nameOf(p.Data))
	spec := u.review(fields.ArgoSet, get[Tree](p.Data, "spec"))
	preserved := take[bool](spec, "syncPolicy.preserveResourcesOnDeletion")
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
			w.queue = append(w.queue, pending{Object: Object{object, p.File}, parent: u, generated: true, selector: one.selector, preserved: preserved})
		}
	}
	u.leftOver(spec)
}

func (s *applicationSet) generate(generator Tree) (all []parameters) {
	for kind := range generator { // it is there even without settings
		if entry, _ := fields.ArgoGenerator.Find(kind); entry != nil && entry.Treatment == fields.Task {
			s.u.todo(Unsupported, "the generator %s is not read", kind)
			return nil
		}
	}
	generator = s.u.review(fields.ArgoGenerator, generator)
	filter := s.selector(take[Tree](generator, "selector"))
	for _, kind := range slices.Sorted(maps.Keys(generator)) {
		spec := get[Tree](generator, kind)
		var found []parameters
		switch {
		case kind == "list":
			more, _ := append(parse([]byte(get[string](spec, "elementsYaml"))), nil)[0].([]any)
			for _, element := range mappings(slices.Concat(get[[]any](spec, "elements"), more)) {
				found = append(found, parameters{values: element})
			}
		case kind == "clusters":
			found = s.clusterParameters(spec)
		case kind == "git":
			found = s.gitParameters(spec)
		case kind == "matrix":
			found = s.matrix(mappings(get[[]any](spec, "generators")))
		case kind == "merge":
			found = s.merged(mappings(get[[]any](spec, "generators")), takeTexts(spec, "mergeKeys"))
		}
		for _, one := range found {
			one.template = merge(one.template, get[Tree](spec, "template"))
			if values, err := s.fill(spec["values"], one); err != nil {
				s.u.todo(Correct, "the generator's values fail: %v", err)
			} else if values != nil {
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
		second := s.interpolated(generators[1], a)
		for _, b := range s.generate(second) {
			if len(all) < maxUnits {
				all = append(all, parameters{merge(b.values, a.values), merge(b.flat, a.flat), nil, cmp.Or(a.selector, b.selector)})
			}
		}
	}
	return all
}

// interpolated leaves those templates in the values of a generator that need its own parameters.
func (s *applicationSet) interpolated(generator Tree, p parameters) Tree {
	strict, all := *s, Tree{}
	strict.options = []string{"missingkey=error"}
	for kind := range generator {
		spec := merge(get[Tree](generator, kind))
		values := take[Tree](spec, "values")
		filled, err := s.fill(spec, p)
		if err != nil {
			s.u.todo(Correct, "a template in the generator %s fails: %v", kind, err)
		}
		for key, value := range values {
			if text, err := strict.fillText(textOf(value), p); err == nil {
				values[key] = text
			}
		}
		if spec, _ = filled.(Tree); values != nil {
			spec["values"] = values
		}
		all[kind] = spec
	}
	return all
}

// merged lets later generators change those parameters of the first that have the same values under keys.
func (s *applicationSet) merged(generators []Tree, keys []string) (all []parameters) {
	if len(generators) < 2 || len(keys) == 0 {
		s.u.todo(Correct, "a merge needs two generators and mergeKeys")
		return nil
	}
	identity := func(p parameters) (values []any) {
		top := p.values
		if !s.goTemplate {
			top = anyValues(p.names())
		}
		for _, key := range keys {
			values = append(values, top[key])
		}
		return values
	}
	index := map[string]int{}
	for n, generator := range generators {
		seen := map[string]bool{}
		for _, p := range s.generate(generator) {
			key := fmt.Sprintf("%#v", identity(p))
			if i, known := index[key]; seen[key] {
				s.u.todo(Correct, "two parameter sets of a merge have the same keys")
			} else if n == 0 {
				p.template, index[key] = nil, len(all)
				all = append(all, p)
			} else if known {
				all[i].values, all[i].flat = merge(all[i].values, p.values), merge(all[i].flat, p.flat)
			}
			seen[key] = true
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
	for _, site := range slices.Sorted(maps.Keys(clusters)) {
		if c := clusters[site]; selector.Matches(labels.Set(c.labels)) {
			all = append(all, parameters{selector: selector.String(), values: Tree{
				"name": c.name, "nameNormalized": normalize(c.name), "server": c.server, "project": c.project,
				"metadata": Tree{"labels": anyValues(c.labels), "annotations": anyValues(c.annotations)},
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
	if len(directories) == 0 && slices.ContainsFunc(entries, func(e Tree) bool { return strings.Contains(get[string](e, "path"), "**/") }) {
		s.note("patterns of files are read as by Argo CD's default, where **/ stands for at least one directory")
	}
	fixed := wildcardPart.ReplaceAllString(get[string](entries[0], "path"), "")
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
			content := append(s.old.parse(data), Tree{})[0]
			list, _ := content.([]any)
			for _, values := range mappings(append(list, content)) {
				one := pathParameters(spec, path.Dir(inside), path.Base(inside))
				one.values = merge(values, one.values)
				all = append(all, one)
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
		if compiled, err := glob.Compile(pattern); err == nil && !isDir {
			matches = compiled.Match(name) || isWithin(name, pattern)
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
			if inner := childrenOf(value); inner != nil {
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
	t := newTemplate().Funcs(gotemplate.FuncMap{
		"normalize":     normalize,
		"toYaml":        func(value any) string { return strings.TrimSuffix(toYAML(value), "\n") },
		"fromYaml":      func(text string) Tree { return merge(mappings(parse([]byte(text)))...) },
		"fromYamlArray": func(text string) any { return append(parse([]byte(text)), nil)[0] },
	})
	for _, option := range s.options {
		if !slices.Contains([]string{"missingkey=error", "missingkey=zero", "missingkey=default", "missingkey=invalid"}, option) {
			return "", fmt.Errorf("there is no option %s", option)
		}
		t.Option(option)
	}
	return execute(t, text, p.values)
}

// templateFunctions have no environment, no network and no chance.
var templateFunctions = sync.OnceValue(sprig.HermeticTxtFuncMap)

func newTemplate() *gotemplate.Template { return gotemplate.New("").Funcs(templateFunctions()) }

func execute(t *gotemplate.Template, text string, data any) (string, error) {
	t, err := t.Parse(text)
	if err != nil {
		return "", err
	}
	var out boundedText
	err = t.Execute(&out, data)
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
