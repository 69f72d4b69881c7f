package importer

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	kjson "k8s.io/apimachinery/pkg/util/json"
	kyaml "sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Tree is a YAML mapping. Inputs stay untyped, so that a translation can name the keys that it does not know.
type Tree = map[string]any

// get returns the value at a dotted path, or zero if there is none of that type.
func get[T any](node any, at string) T {
	for key := range strings.SplitSeq(at, ".") {
		parent, _ := node.(Tree)
		node = parent[key]
	}
	value, _ := node.(T)
	return value
}

// take is get, and removes the value. A value of another type stays, and is reported as left over.
func take[T any](parent Tree, at string) T {
	if i := strings.LastIndex(at, "."); i >= 0 {
		parent, at = get[Tree](parent, at[:i]), at[i+1:]
	}
	value, ok := parent[at].(T)
	if ok {
		delete(parent, at)
	}
	return value
}

func takeTexts(parent Tree, at string) (texts []string) {
	for _, item := range take[[]any](parent, at) {
		if text, ok := item.(string); ok {
			texts = append(texts, text)
		}
	}
	return texts
}

// drop removes the paths of a list that is separated by spaces.
func drop(parent Tree, paths string) {
	for at := range strings.FieldsSeq(paths) {
		take[any](parent, at)
	}
}

// keysOf lists the paths of all values that are set.
func keysOf(tree Tree, prefix string) (keys []string) {
	for _, key := range slices.Sorted(maps.Keys(tree)) {
		if inner, ok := tree[key].(Tree); ok {
			keys = append(keys, keysOf(inner, prefix+key+".")...)
		} else if !isEmpty(tree[key]) {
			keys = append(keys, prefix+key)
		}
	}
	return keys
}

// merge combines trees as Helm combines values. The result shares no mapping with them, except inside lists.
func merge(trees ...Tree) Tree {
	all := Tree{}
	for _, tree := range trees {
		for key, value := range tree {
			if inner, ok := value.(Tree); ok {
				below, _ := all[key].(Tree)
				value = merge(below, inner)
			}
			all[key] = value
		}
	}
	return all
}

// filter returns the values of a that keep accepts, given what b has at the same place. It returns nil for none.
func filter(a, b Tree, keep func(inB, equal bool) bool) (kept Tree) {
	for key, value := range a {
		other, inB := b[key]
		inner, _ := value.(Tree)
		if otherInner, nested := other.(Tree); nested && len(inner) > 0 {
			if inner = filter(inner, otherInner, keep); inner == nil {
				continue
			}
			value = inner
		} else if !keep(inB, reflect.DeepEqual(value, other)) {
			continue
		}
		if kept == nil {
			kept = Tree{}
		}
		kept[key] = value
	}
	return kept
}

// parse reads documents within the plan's limits, and with the YAML 1.1 of Helm and Rancher Fleet, where yes is true.
func parse(text []byte) (all []any) {
	docs, _ := repo.ParseYAML("", text) // the engine that reads the file reports its syntax
	for _, d := range docs {
		var value any
		if data, err := kyaml.YAMLToJSON([]byte(toYAML(d.Root))); err == nil && kjson.Unmarshal(data, &value) == nil && value != nil {
			all = append(all, value)
		}
	}
	return all
}

func mappings(values []any) (trees []Tree) {
	for _, value := range values {
		if tree, ok := value.(Tree); ok {
			trees = append(trees, tree)
		}
	}
	return trees
}

// read returns the mappings of a file, and none if the file cannot be read.
func (r *Repository) read(name string) []Tree {
	data, _ := repo.ReadFile(r.Files, name)
	return mappings(r.parse(data))
}

// parse reads each text once, because many clusters share their files.
func (r *Repository) parse(text []byte) []any {
	if r.parsed == nil {
		r.parsed = map[string][]any{}
	}
	if _, known := r.parsed[string(text)]; !known {
		r.parsed[string(text)] = parse(text)
	}
	all, _ := manifest.Copy(r.parsed[string(text)]).([]any)
	return all
}

// mapTexts returns a copy of a value with each key and string changed.
func mapTexts(node any, change func(string) string) any {
	switch x := node.(type) {
	case Tree:
		tree := make(Tree, len(x))
		for _, key := range slices.Sorted(maps.Keys(x)) {
			tree[change(key)] = mapTexts(x[key], change)
		}
		return tree
	case []any:
		list := make([]any, len(x))
		for i := range x {
			list[i] = mapTexts(x[i], change)
		}
		return list
	case string:
		return change(x)
	}
	return node
}

// withoutEmpty returns the keys that are set.
func withoutEmpty(tree Tree) Tree {
	tree = merge(tree)
	maps.DeleteFunc(tree, func(_ string, value any) bool { return value == "" || value == false })
	return tree
}

func anyValues(texts map[string]string) Tree {
	tree := Tree{}
	for key, value := range texts {
		tree[key] = value
	}
	return tree
}
