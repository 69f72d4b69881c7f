package importer

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/gobwas/glob"

	"github.com/atollhq/atoll/fleet/render/repo"
)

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
	s.u.leftOver(s.spec)
	installsTool(s.u)
}

// helm takes the values. root and dir are empty for a chart from a repository.
func (s *argoSource) helm(root, dir string) {
	a := s.u.app
	a.Release, a.APIVersions = cmp.Or(take[string](s.spec, "helm.releaseName"), s.application), takeTexts(s.spec, "helm.apiVersions")
	s.u.skipsCRDs = take[bool](s.spec, "helm.skipCrds")
	if get[string](s.spec, "helm.namespace") == a.Namespace {
		drop(s.spec, "helm.namespace")
	}
	s.valueFiles(root, dir)
	a.Values = merge(mappings(parse([]byte(take[string](s.spec, "helm.values"))))...)
	if object := take[Tree](s.spec, "helm.valuesObject"); object != nil { // replaces values
		a.Values = object
	}
	parameters := take[[]any](s.spec, "helm.parameters")
	for _, asText := range []bool{false, true} { // Helm applies --set-string after --set
		for _, p := range parameters {
			if get[bool](p, "forceString") == asText {
				s.u.setValue(a, nameOfRef(p), s.expand(textOf(get[any](p, "value"))), asText)
			}
		}
	}
	for _, p := range take[[]any](s.spec, "helm.fileParameters") {
		if data, err := repo.ReadFile(s.input, s.resolve(root, dir, get[string](p, "path"))); err != nil {
			s.u.todo(MissingValues, "the file for %s is not in this repository", nameOfRef(p))
		} else {
			s.u.setLiteral(a, nameOfRef(p), string(data))
		}
	}
}

// valueFiles lets a file that is named by itself keep its place, also if a pattern matches it.
func (s *argoSource) valueFiles(root, dir string) {
	optional := take[bool](s.spec, "helm.ignoreMissingValueFiles")
	var named []string
	for _, name := range takeTexts(s.spec, "helm.valueFiles") {
		if file := s.resolve(root, dir, name); file != "" {
			named = append(named, file)
		}
	}
	for _, file := range named {
		matches := []string{file}
		if strings.ContainsAny(file, "*?[") {
			if matches = s.matching(file); len(matches) == 0 && !optional {
				s.u.todo(MissingValues, "no values file matches %s", file)
			}
			matches = slices.DeleteFunc(matches, func(match string) bool { return slices.Contains(named, match) })
		}
		for _, match := range matches {
			if !slices.Contains(s.u.app.ValuesFiles, match) && (!optional || s.exists(match)) {
				s.addValuesFile(s.u, ".", match)
			}
		}
	}
}

// matching returns the files of a pattern in Argo CD's order, which has a directory's files before those further down.
func (s *argoSource) matching(pattern string) (files []string) {
	above, below, deep := strings.Cut("/"+pattern, "/**/")
	if !deep {
		compiled, err := glob.Compile(pattern, '/')
		if err != nil || !strings.Contains(pattern, "{") {
			files, _ = fs.Glob(s.input, pattern) // an invalid pattern matches nothing
			return files
		}
		s.u.todo(Compare, "the order of the values files of %s may differ", pattern)
		return slices.DeleteFunc(s.old.yamlFiles("."), func(file string) bool { return !compiled.Match(file) })
	}
	starts, _ := fs.Glob(s.input, path.Join(".", above))
	for _, start := range starts {
		_ = fs.WalkDir(s.input, start, func(name string, e fs.DirEntry, err error) error { // Glob has found the start
			if err == nil && e.IsDir() {
				files = appendNew(files, s.matching(path.Join(name, below))...)
			}
			return err
		})
	}
	return files
}

// resolve returns where the input has a file that the Helm settings name, or "".
func (s *argoSource) resolve(root, dir, name string) string {
	ref, rest, _ := strings.Cut(name, "/")
	if i := slices.IndexFunc(s.all, func(source Tree) bool { return "$"+get[string](source, "ref") == ref }); i >= 0 {
		rest = s.expand(rest)
		if root = s.locate(s.u, get[string](s.all[i], "repoURL"), textOf(s.all[i]["targetRevision"]), rest); root == "" {
			return ""
		}
		return path.Join(root, path.Clean("/"+rest))
	}
	switch name = s.expand(name); {
	case strings.HasPrefix(ref, "$") && !strings.Contains(ref, "ARGOCD_"):
		s.u.todo(Correct, "no source has the ref %s", ref[1:])
	case strings.Contains(name, "://"):
		s.u.todo(MissingValues, "the values of %s are not in this repository", withoutLogin(name))
	case dir != "" && strings.HasPrefix(name, "/"):
		return path.Join(root, name)
	case dir != "":
		return path.Join(dir, name)
	case path.Clean(name) != "values.yaml":
		s.u.todo(ChartValuesFile, "the values file %s is inside the chart", name)
	}
	return ""
}

// expand fills in Argo CD's build environment, in which any other variable is empty.
func (s *argoSource) expand(text string) string {
	return os.Expand(text, func(name string) string {
		value, known := s.environment[name]
		if !known && (strings.HasPrefix(name, "ARGOCD_") || strings.HasPrefix(name, "KUBE_")) {
			s.u.todo(MissingValues, "$%s comes from Argo CD's build environment", name)
			return "$" + name
		}
		return value
	})
}
