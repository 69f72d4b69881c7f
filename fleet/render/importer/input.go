package importer

import (
	"fmt"
	"io/fs"
	"path"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/render/layerfs"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
)

// input is the old repository as every translation reads it: without secrets in clear text, and without the helmCharts
// of kustomizations. So no later step can copy a secret. Opening a file changes the input, so it serves one goroutine.
type input struct {
	written  *layerfs.FS // the files as they are, and the other sources
	changed  *layerfs.FS
	prepared map[string]bool
	reads    map[string]bool   // the files that were opened since a caller has replaced the map
	charts   map[string]Tree   // the kustomizations that had helmCharts, by file
	places   map[string]string // see placeOf
	redactor
}

func newInput(files fs.FS, tools Tools) *input {
	written := layerfs.New(files)
	return &input{
		written: written, changed: layerfs.New(written), prepared: map[string]bool{}, reads: map[string]bool{},
		charts: map[string]Tree{}, places: map[string]string{}, redactor: redactor{Tools: tools, secretFiles: map[string]bool{}},
	}
}

func (in *input) mount(dir string, files fs.FS) { in.written.Mount(dir, files) }

// Stat implements fs.StatFS.
func (in *input) Stat(name string) (fs.FileInfo, error) { return in.changed.Stat(name) }

// Open implements fs.FS.
func (in *input) Open(name string) (fs.File, error) {
	info, err := in.changed.Stat(name)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		in.reads[name] = true
		if err := in.prepare(name); err != nil {
			return nil, &fs.PathError{Op: "open", Path: name, Err: err}
		}
	}
	return in.changed.Open(name)
}

func (in *input) prepare(name string) error {
	key := fmt.Sprint(name, in.secretFiles[name]) // a file may turn out to be a secret after its first reading
	if in.prepared[key] {
		return nil
	}
	data, err := repo.ReadFile(in.written, name)
	if err != nil {
		return err
	}
	in.prepared[key] = true
	data = in.redact(name, data, chartOfTemplate(in.written, name) != "")
	if isKustomizationFile(name) {
		data = in.takeCharts(name, data)
	}
	in.changed.Add(name, data)
	return nil
}

// takeCharts removes helmCharts from a kustomization. Its patches get targets, because kustomize refuses a patch
// without one whose object is gone. Its generators add no hash, which the chart's references would lack; sites restart
// the pods that read a changed object anyway.
func (in *input) takeCharts(name string, data []byte) []byte {
	k := merge(mappings(parse(data))...)
	if len(get[[]any](k, "helmCharts")) == 0 {
		return data
	}
	for _, entry := range mappings(get[[]any](k, "patches")) {
		text := []byte(get[string](entry, "patch"))
		if file := get[string](entry, "path"); file != "" {
			text, _ = repo.ReadFile(in.written, path.Join(path.Dir(name), file)) // kustomize reports a missing file
		}
		if objects := objectsIn(text); entry["target"] == nil && len(objects) == 1 {
			entry["target"] = targetOf(objects[0])
		}
	}
	in.charts[name] = merge(k)
	drop(k, "helmCharts helmGlobals")
	if k["configMapGenerator"] != nil || k["secretGenerator"] != nil {
		k = merge(k, Tree{"generatorOptions": Tree{"disableNameSuffixHash": true}})
	}
	if k["resources"] == nil {
		k["resources"] = []any{}
	}
	return []byte(toYAML(k))
}

// placeOf returns the file and line at which an object was written.
func (in *input) placeOf(o Object) string {
	kind, name := get[string](o.Data, "kind"), nameOf(o.Data)
	key := keyOf(o.File, kind, name)
	if place, known := in.places[key]; known {
		return place
	}
	in.places[key] = o.File
	data, _ := repo.ReadFile(in.written, o.File) // a directory has no line
	docs, _ := repo.ParseYAML(o.File, data)
	for _, d := range docs {
		written := scalarAt(d.Root, "metadata", "name")
		if scalarAt(d.Root, "kind") == kind && (strings.Contains(name, written) || strings.Contains(written, "${")) {
			in.places[key] = fmt.Sprint(o.File, ":", d.Root.Line)
			if written == name {
				break
			}
		}
	}
	return in.places[key]
}

// lineWith returns the file and the first line that starts with a key.
func (in *input) lineWith(file, key string) string {
	data, _ := repo.ReadFile(in.written, file) // the caller has read it
	before, _, _ := strings.Cut("\n"+string(textfile.Decode(data)), "\n"+key+":")
	return fmt.Sprint(file, ":", strings.Count(before, "\n")+1)
}

// nodeAt returns the value at a path of keys, or nil.
func nodeAt(n *yaml.Node, keys ...string) *yaml.Node {
	if n == nil || len(keys) == 0 {
		return n
	}
	for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == keys[0] {
			return nodeAt(n.Content[i+1], keys[1:]...)
		}
	}
	return nil
}

func scalarAt(n *yaml.Node, keys ...string) string {
	if n = nodeAt(n, keys...); n != nil {
		return n.Value
	}
	return ""
}

func itemsAt(n *yaml.Node, keys ...string) []*yaml.Node {
	if n = nodeAt(n, keys...); n != nil && n.Kind == yaml.SequenceNode {
		return n.Content
	}
	return nil
}

// documents reads YAML with its comments and anchors, for a change that keeps the rest of a file. ok is false for
// anything that the plan would not read.
func documents(data []byte) (roots []*yaml.Node, ok bool) {
	if _, bad := repo.ParseYAML("", data); len(bad) > 0 {
		return nil, false
	}
	decoder := yaml.NewDecoder(strings.NewReader(string(textfile.Decode(data))))
	for {
		var d yaml.Node
		if decoder.Decode(&d) != nil { // the end
			return roots, true
		}
		if len(d.Content) == 1 && d.Content[0].Tag != "!!null" {
			roots = append(roots, d.Content[0])
		}
	}
}

func documentsText(roots []*yaml.Node) []byte {
	var parts []string
	for _, root := range roots {
		parts = append(parts, toYAML(root))
	}
	return []byte(strings.Join(parts, "---\n"))
}
