package source

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/remedy"
)

// A source with spec.path is released as a composed commit whose root is that directory. The catalog and the regions
// then need not know of the path. An archive cannot be composed, so readers of its release call Within.

// pathAnnotation, followed by a source's name, records on a Release the directory that the source's files came from.
const pathAnnotation = "path.fleet.atoll.dev/"

// PathOf returns the directory that a source names, or "" for the root.
func PathOf(source *api.Source) string {
	dir := path.Clean(strings.TrimLeft(source.Spec.Path, "/"))
	if dir == "." {
		return ""
	}
	return dir
}

// ReleasedPath returns the directory of a source that a release with these annotations was made of.
func ReleasedPath(annotations map[string]string, source string) string {
	return annotations[pathAnnotation+source]
}

// PathAnnotations returns the annotations for a release of some parts; nil if none has a path.
func PathAnnotations(parts ...Part) (annotations map[string]string) {
	for _, part := range parts {
		if part.Path == "" {
			continue
		}
		if annotations == nil {
			annotations = map[string]string{}
		}
		annotations[pathAnnotation+part.Source] = part.Path
	}
	return annotations
}

// ArchivePath returns the directory of a release's commit that holds the fleet, or "" for the root.
func ArchivePath(rel *api.Release) string {
	if !IsArchive(rel.Spec.Commit) {
		return ""
	}
	return ReleasedPath(rel.Annotations, rel.Spec.Source)
}

// Within returns a directory of a commit as the root. A link in that directory cannot lead out of it.
func Within(tree fs.FS, dir string) (fs.FS, error) {
	if dir == "" {
		return tree, nil
	}
	info, err := fs.Stat(tree, dir)
	if err == nil && !info.IsDir() {
		err = errors.New("not a directory")
	}
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("the commit has no directory %q, which spec.path of the source names", dir),
			"name a directory of the repository in spec.path, or remove the field for the root")
	}
	return fs.Sub(tree, dir)
}
