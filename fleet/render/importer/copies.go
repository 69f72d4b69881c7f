package importer

import (
	"bytes"
	"path"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// copies makes the old files fit for atoll: without the objects of the old tool and the references to them, and with
// ${name} in place of ${name:=default}. A file that needs no change keeps its bytes.
type copies struct {
	*importer
	defaults map[string][]reference // by file
	made     map[string][]byte      // nil for a file that is left out
}

func (im *importer) newCopies(units []*unit) *copies {
	c := &copies{importer: im, defaults: map[string][]reference{}, made: map[string][]byte{}}
	for _, u := range units {
		if u.app == nil || u.flattened || u.substitution == nil {
			continue
		}
		for _, name := range u.files {
			c.defaults[name] = appendNew(c.defaults[name], u.substitution.defaults...)
		}
	}
	return c
}

// of returns nil for a file that the new repository does not need. The files of a chart are not changed.
func (c *copies) of(name string, ofChart bool) []byte {
	data, known := c.made[name]
	if known {
		return data
	}
	data, generated := c.generated[name]
	if !generated {
		var err error
		if data, err = repo.ReadFile(c.input, name); err != nil || c.bundleFiles[name] {
			return nil // the plan reports a file that an app lacks
		}
	}
	c.made[name] = data
	switch {
	case ofChart:
	case isKustomizationFile(name):
		data = c.kustomization(name, data)
	case isYAML(name):
		data = withoutToolObjects(data)
	}
	for _, r := range c.defaults[name] {
		if bytes.Contains(data, []byte(r.text)) {
			data = bytes.ReplaceAll(data, []byte(r.text), []byte("${"+r.name+"}"))
		}
	}
	c.made[name] = data
	return data
}

// withoutToolObjects returns nil if the file has nothing else.
func withoutToolObjects(data []byte) []byte {
	if !toolGroup.Match(bytes.ReplaceAll(data, []byte{0}, nil)) && !bytes.Contains(data, []byte("part-of: flux")) {
		return append([]byte{}, data...)
	}
	roots, _ := documents(data)
	isTool := func(n *yaml.Node) bool {
		var object Tree
		return n.Decode(&object) == nil && kindOf(object) != ""
	}
	kept, changed := slices.DeleteFunc(slices.Clone(roots), isTool), slices.ContainsFunc(roots, isTool)
	for _, root := range kept {
		if items := nodeAt(root, "items"); items != nil && slices.ContainsFunc(items.Content, isTool) {
			items.Content, changed = slices.DeleteFunc(items.Content, isTool), true
		}
	}
	switch {
	case !changed:
		return data
	case len(kept) == 0:
		return nil
	}
	return documentsText(kept)
}

var toolPatch = regexp.MustCompile(`\b(kind: *"?(HelmRelease|HelmRepository|OCIRepository|GitRepository|Application|ApplicationSet)\b|(group|apiVersion): *"?\w+\.toolkit\.fluxcd\.io)`)

// patchesTool reports whether the text of a patch entry is about an object of the old tool.
func patchesTool(text string) bool {
	return toolPatch.MatchString(text) && !bytes.Contains([]byte(text), []byte("kind: any"))
}

// kustomization drops the entries whose files are left out, and the patches of objects that are.
func (c *copies) kustomization(name string, data []byte) []byte {
	roots, _ := documents(data)
	if len(roots) == 0 {
		return data
	}
	isGone := func(entry *yaml.Node) bool {
		file := path.Join(path.Dir(name), entry.Value+scalarAt(entry, "path"))
		if info, err := c.input.Stat(file); err == nil && !info.IsDir() && c.of(file, false) == nil {
			return true
		}
		return (entry.Kind == yaml.MappingNode || bytes.Contains([]byte(entry.Value), []byte("\n"))) && patchesTool(toYAML(entry))
	}
	changed := false
	for _, key := range []string{"resources", "patches", "patchesStrategicMerge", "patchesJson6902"} {
		if list := nodeAt(roots[0], key); list != nil && slices.ContainsFunc(list.Content, isGone) {
			list.Content, changed = slices.DeleteFunc(list.Content, isGone), true
		}
	}
	if !changed {
		return data
	}
	return documentsText(roots[:1])
}
