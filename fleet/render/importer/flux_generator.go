package importer

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	fluxkustomize "github.com/fluxcd/pkg/kustomize"
	"github.com/fluxcd/pkg/sourceignore"
	"github.com/fluxcd/pkg/sourceignore/gitignore"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// fluxGenerate returns the kustomization that Flux builds for a spec, in a directory with these files. Flux's generator
// reads only from a disk, so it gets a temporary directory.
func fluxGenerate(files map[string][]byte, spec Tree) (text []byte, err error) {
	dir, err := os.MkdirTemp("", "atoll-import")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	for name, data := range files {
		name = filepath.Join(dir, filepath.FromSlash(name))
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, data, 0o600)); err != nil {
			return nil, err
		}
	}
	text, _, _, err = fluxkustomize.NewGenerator("", unstructured.Unstructured{Object: Tree{"spec": spec}}).GenerateManifest(dir)
	return text, err
}

// generateKustomization adds the kustomization that Flux generates for a directory without one.
func (w *walk) generateKustomization(root, dir, ignore string) error {
	file := path.Join(dir, "kustomization.yaml")
	if kustomizationIn(w.input, dir) != "" || w.generated[file] != nil {
		return nil
	}
	names := map[string][]byte{} // the generator looks into a file only for its syntax, which the build checks too
	for _, name := range artifactFiles(w.input, root, dir, ignore) {
		names[name] = nil
	}
	text, err := fluxGenerate(names, nil)
	if err != nil {
		return err
	}
	resources := []string{}
	for _, entry := range takeTexts(merge(mappings(parse(text))...), "resources") {
		resources = append(resources, path.Clean(filepath.ToSlash(entry)))
	}
	w.generated[file] = []byte(toYAML(Tree{"resources": resources}))
	return nil
}

// artifactFiles lists the manifests and kustomizations below dir that source-controller hands on, without those that
// install Flux. root is that of the source, and ignore its spec.ignore.
func artifactFiles(files fs.FS, root, dir, ignore string) (names []string) {
	_ = fs.WalkDir(files, dir, func(name string, e fs.DirEntry, err error) error { // the build reports a missing directory
		switch {
		case err != nil || name == dir:
			return err
		case e.IsDir():
			_, unsynced := fs.Stat(files, path.Join(name, "gotk-sync.yaml"))
			if e.Name() == ".git" || (e.Name() == "flux-system" && (unsynced == nil || path.Base(path.Dir(path.Dir(name))) == "clusters")) {
				return fs.SkipDir
			}
		case isYAML(name) || isKustomizationFile(name):
			patterns, parts := sourceIgnorePatterns(files, root, name)
			if patterns = append(patterns, sourceignore.ReadPatterns(strings.NewReader(ignore), nil)...); len(patterns) == 0 {
				patterns = sourceignore.DefaultPatterns(nil)
			}
			if !sourceignore.NewMatcher(patterns).Match(parts, false) {
				names = append(names, strings.TrimPrefix(name, dir+"/"))
			}
		}
		return nil
	})
	return names
}

// sourceIgnorePatterns returns the patterns of the directories above a file, and the file's path from root.
func sourceIgnorePatterns(files fs.FS, root, name string) (patterns []gitignore.Pattern, parts []string) {
	parts = strings.Split(strings.TrimPrefix(name, root+"/"), "/")
	for i := range parts {
		if text, err := repo.ReadFile(files, path.Join(root, path.Join(parts[:i]...), sourceignore.IgnoreFile)); err == nil { // most directories have none
			patterns = append(patterns, sourceignore.ReadPatterns(bytes.NewReader(text), parts[:i])...)
		}
	}
	return patterns, parts
}
