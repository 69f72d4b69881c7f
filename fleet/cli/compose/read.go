package compose

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/yamlfile"
)

// maxFiles bounds how often includes and extends lead to another file.
const maxFiles = 1000

// readDocument reads a Compose file within the limits of every other YAML file.
func readDocument(path string) (document, error) {
	text, err := readLimited(path)
	if err != nil {
		return document{}, err
	}
	d := document{name: path, text: text}
	err = yamlfile.Guard(text, func() error {
		for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; { // compose-go's parser
			var n yaml.Node
			if err := decoder.Decode(&n); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			d.roots = append(d.roots, n.Content...)
		}
	})
	if err != nil {
		return document{}, repo.Findings{{File: path, Text: err.Error(), Try: cmp.Or(remedy.Of(err), "correct the file")}}
	}
	return d, nil
}

// scope is what the paths in a Compose file are resolved with.
type scope struct {
	dir       string
	variables types.Mapping
	chain     []string // the files that have led here
}

func (in scope) path(written string) string {
	written, _ = template.SubstituteWithOptions(written, new(expansion).bound(in.variables.Resolve), template.WithoutLogging)
	if filepath.IsAbs(written) {
		return written
	}
	return filepath.Join(in.dir, written)
}

// paths resolves a string or a list of strings.
func (in scope) paths(value any) (paths []string) {
	items, _ := value.([]any)
	for _, item := range append(items, value) {
		if text, ok := item.(string); ok {
			paths = append(paths, in.path(text))
		}
	}
	return paths
}

// readReferences reads what a file includes or extends before compose-go does, which has no limits and no hook for
// nested files. Wrong types, missing files and cycles are left for compose-go to report.
func (t *translator) readReferences(d document, in scope) error {
	in.chain = append(slices.Clip(in.chain), d.name)
	for _, root := range d.roots {
		var file struct {
			Include  []any
			Services map[string]struct{ Extends struct{ File any } }
		}
		_ = root.Decode(&file) // fills in all that has the right type
		for _, entry := range file.Include {
			if err := t.readInclude(entry, in); err != nil {
				return err
			}
		}
		bases := map[string]bool{}
		for _, s := range file.Services {
			for _, path := range in.paths(s.Extends.File) {
				bases[path] = true
			}
		}
		for _, path := range sortedKeys(bases) {
			if err := t.readReferenced(path, scope{filepath.Dir(path), in.variables, in.chain}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *translator) readInclude(entry any, in scope) error {
	fields, _ := entry.(map[string]any)
	paths := append(in.paths(entry), in.paths(fields["path"])...)
	if len(paths) == 0 {
		return nil
	}
	dir := append(in.paths(fields["project_directory"]), filepath.Dir(paths[0]))[0]
	envFiles := in.paths(fields["env_file"])
	if len(envFiles) == 0 {
		envFiles = []string{filepath.Join(dir, ".env")}
	}
	own := types.Mapping{}
	for _, file := range envFiles {
		if err := t.readEnvFile(file, "", own, in.variables.Resolve); err != nil {
			return err
		}
	}
	for _, path := range paths {
		if err := t.readReferenced(path, scope{dir, in.variables.Clone().Merge(own), in.chain}); err != nil {
			return err
		}
	}
	return nil
}

func (t *translator) readReferenced(path string, in scope) error {
	if info, err := os.Stat(path); err != nil || info.IsDir() || slices.Contains(in.chain, path) {
		return nil
	}
	if len(t.documents) > maxFiles {
		return repo.Findings{{File: t.mainFile, Text: fmt.Sprintf("refers to more than %d files", maxFiles), Try: "include each file once"}}
	}
	d, err := readDocument(path)
	if err != nil {
		return err
	}
	t.documents = slices.Insert(t.documents, 0, d)
	return t.readReferences(d, in)
}
