package repo

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/render/textfile"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/yamlfile"
	"github.com/atollhq/atoll/pkg/config"
)

// Document is one YAML document with the place of everything in it.
type Document struct {
	File string
	Root *yaml.Node // nil when the document is empty
}

// ParseYAML splits a file into documents. Aliases are resolved (within limits), so that what follows never sees one.
// The comments that sops encrypts as items of lists are dropped.
func ParseYAML(file string, data []byte) ([]Document, Findings) {
	data = textfile.Decode(data)
	if p := textfile.Pointer(data); p != nil {
		return nil, Findings{{File: file, Text: p.Text, Try: p.Try}}
	}
	var docs []Document
	p := yamlfile.Each(data, func(root *yaml.Node) {
		root = plain(root)
		secrets.DropCommentNodes(root)
		docs = append(docs, Document{File: file, Root: root})
	})
	if p != nil {
		return docs, Findings{{File: file, Line: p.Line, Text: p.Text, Try: p.Try}}
	}
	return docs, nil
}

// plain copies a tree without aliases and merge keys' indirections. yamlfile has bounded the result.
func plain(n *yaml.Node) *yaml.Node {
	if n.Alias != nil {
		c := plain(n.Alias)
		c.Line, c.Column = n.Line, n.Column
		return c
	}
	c := *n
	c.Content = make([]*yaml.Node, 0, len(n.Content))
	for _, child := range n.Content {
		c.Content = append(c.Content, plain(child))
	}
	if c.Kind == yaml.MappingNode {
		mergeKeys(&c)
	}
	return &c
}

// mergeKeys does what "<<" asks for: keys that the mapping has itself win.
func mergeKeys(n *yaml.Node) {
	own := map[string]bool{}
	merges := false
	for i := 0; i+1 < len(n.Content); i += 2 {
		merges = merges || n.Content[i].Tag == "!!merge"
		own[n.Content[i].Value] = true
	}
	if !merges {
		return
	}
	var out, merged []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Tag != "!!merge" {
			out = append(out, n.Content[i], n.Content[i+1])
			continue
		}
		from := []*yaml.Node{n.Content[i+1]}
		if n.Content[i+1].Kind == yaml.SequenceNode {
			from = n.Content[i+1].Content
		}
		for _, m := range from {
			for j := 0; m.Kind == yaml.MappingNode && j+1 < len(m.Content); j += 2 {
				if key := m.Content[j]; !own[key.Value] {
					own[key.Value] = true
					merged = append(merged, key, m.Content[j+1])
				}
			}
		}
	}
	n.Content = append(out, merged...)
}

// value is a place in one of our own files. Reading one writes down what is wrong with it and goes on.
type value struct {
	file string
	node *yaml.Node
	key  string
	out  *Findings
}

func (v value) finding(text, try string, args ...any) {
	line := 0
	if v.node != nil {
		line = v.node.Line
	}
	*v.out = append(*v.out, Finding{File: v.file, Line: line, Key: v.key, Text: text, Try: fmt.Sprintf(try, args...)})
}

func (v value) at(key string, node *yaml.Node) value {
	if v.key != "" && !strings.HasPrefix(key, "[") {
		key = "." + key
	}
	return value{v.file, node, v.key + key, v.out}
}

func (v value) null() bool {
	return v.node == nil || v.node.Kind == yaml.ScalarNode && v.node.Tag == "!!null"
}

const noSuchKey = "there is no such key"

// fields returns the entries of a mapping, each once. known are the keys that exist; none means any.
func (v value) fields(known ...string) map[string]value {
	if v.null() {
		return nil
	}
	if v.node.Kind != yaml.MappingNode {
		v.finding("must be a mapping of keys to values", "write `key: value` lines below it")
		return nil
	}
	all := map[string]value{}
	for i := 0; i+1 < len(v.node.Content); i += 2 {
		key, child := v.node.Content[i], v.at(v.node.Content[i].Value, v.node.Content[i+1])
		at := value{v.file, key, child.key, v.out}
		switch _, twice := all[key.Value]; {
		case key.Kind != yaml.ScalarNode:
			v.finding("a key must be text", "write `key: value` lines")
		case twice:
			at.finding("stands twice", "keep one of them")
		case len(known) > 0 && !slices.Contains(known, key.Value):
			if near := config.Nearest(key.Value, known); near != "" {
				at.finding(noSuchKey, "did you mean %s?", near)
			} else {
				at.finding(noSuchKey, "use one of %s", strings.Join(known, ", "))
			}
		default:
			all[key.Value] = child
		}
	}
	return all
}

// each calls visit for all entries in order of keys, so that findings and results never depend on chance.
func each(all map[string]value, visit func(key string, v value)) {
	for _, k := range slices.Sorted(maps.Keys(all)) {
		visit(k, all[k])
	}
}

// text reads a string. Numbers and booleans are not taken for one: 1.30 would lose its zero.
func (v value) text() string {
	if v.null() {
		return ""
	}
	if v.node.Kind != yaml.ScalarNode || v.node.Tag != "!!str" {
		v.finding("must be text", "put it in quotes")
		return ""
	}
	return v.node.Value
}

func (v value) boolean() bool {
	if v.null() {
		return false
	}
	switch strings.ToLower(v.node.Value) {
	case "true", "yes", "on":
		return true
	case "false", "no", "off":
	default:
		v.finding("must be true or false", "write true or false")
	}
	return false
}

func (v value) integer(lowest, highest int64) int64 {
	if v.null() {
		return 0
	}
	n, err := v.wholeNumber()
	if err != nil || n < lowest || n > highest {
		v.finding(fmt.Sprintf("must be a whole number from %d to %d", lowest, highest), "write digits only, within these limits")
		return 0
	}
	return n
}

func (v value) list() []value {
	if v.null() {
		return nil
	}
	if v.node.Kind != yaml.SequenceNode {
		v.finding("must be a list", "write `- item` lines below it")
		return nil
	}
	var all []value
	for i, n := range v.node.Content {
		all = append(all, v.at("["+strconv.Itoa(i)+"]", n))
	}
	return all
}

func (v value) texts() []string {
	var all []string
	for _, item := range v.list() {
		if s := item.text(); s != "" {
			all = append(all, s)
		}
	}
	return all
}

// any returns the value as Go data: map[string]any, []any, string, int64, float64, bool or nil.
func (v value) any() any {
	if v.null() {
		return nil
	}
	out, err := Data(v.node)
	if err != nil {
		v.finding(err.Error(), "write plain YAML")
	}
	return out
}

// Data returns a tree without aliases as JSON's kinds of data. Whole numbers are int64 or uint64.
func Data(n *yaml.Node) (any, error) {
	switch n.Kind {
	case yaml.MappingNode:
		m := make(map[string]any, len(n.Content)/2)
		for i := 0; i+1 < len(n.Content); i += 2 {
			key := n.Content[i]
			if key.Kind != yaml.ScalarNode {
				return nil, fmt.Errorf("line %d: a key must be text", key.Line)
			}
			if _, twice := m[key.Value]; twice {
				return nil, fmt.Errorf("line %d: key %q stands twice", key.Line, key.Value)
			}
			child, err := Data(n.Content[i+1])
			if err != nil {
				return nil, err
			}
			m[key.Value] = child
		}
		return m, nil
	case yaml.SequenceNode:
		l := make([]any, 0, len(n.Content))
		for _, c := range n.Content {
			child, err := Data(c)
			if err != nil {
				return nil, err
			}
			l = append(l, child)
		}
		return l, nil
	}
	switch n.ShortTag() {
	case "!!null":
		return nil, nil //nolint:nilnil // null is a value
	case "!!bool", "!!int", "!!float":
		var v any
		if err := n.Decode(&v); err != nil {
			return nil, fmt.Errorf("line %d: %w", n.Line, err)
		}
		switch v := v.(type) {
		case int:
			return int64(v), nil
		case float64:
			if v != v || v-v != 0 { // not a number, infinite: JSON has neither
				return nil, fmt.Errorf("line %d: %s is no number of JSON", n.Line, n.Value)
			}
		}
		return v, nil
	}
	return n.Value, nil // text, and what YAML has besides: dates, binary
}
