package compose

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// document is a file of the project, kept to give refusals a line: compose-go's result has no positions.
type document struct {
	name string
	text []byte
	root *yaml.Node // nil for an env file, and for YAML that does not parse
}

func parseDocument(name string, text []byte) document {
	d := document{name: name, text: text}
	var n yaml.Node
	if yaml.Unmarshal(text, &n) == nil && len(n.Content) == 1 {
		d.root = n.Content[0]
	}
	return d
}

// locate returns the file and line that have the longest part of a path. A key that a service gets through extends is
// thus reported at that service.
func (t *translator) locate(at []string) (file string, line int) {
	file, deepest := t.mainFile, 1
	for _, d := range t.documents {
		if depth, found := descend(d.root, at); depth >= deepest {
			file, line, deepest = d.name, found, depth
		}
	}
	return file, line
}

func descend(n *yaml.Node, at []string) (depth, line int) {
	for _, name := range at {
		key, value := child(n, name, map[*yaml.Node]bool{})
		if key == nil {
			break
		}
		n, depth, line = value, depth+1, key.Line
	}
	return depth, line
}

// child finds a key in a mapping, in what the mapping merges, or in the items of a list.
func child(n *yaml.Node, name string, seen map[*yaml.Node]bool) (key, value *yaml.Node) {
	if n == nil || seen[n] {
		return nil, nil
	}
	seen[n] = true
	further := []*yaml.Node{n.Alias}
	if n.Kind == yaml.SequenceNode {
		further = n.Content
	}
	if n.Kind == yaml.MappingNode {
		for pair := range slices.Chunk(n.Content, 2) {
			if pair[0].Value == name {
				return pair[0], pair[1]
			} else if pair[0].Value == "<<" {
				further = append(further, pair[1])
			}
		}
	}
	for _, next := range further {
		if key, value := child(next, name, seen); key != nil {
			return key, value
		}
	}
	return nil, nil
}

func (t *translator) locateVariable(name string) (file string, line int) {
	reference := regexp.MustCompile(`(?m)^[^#\n]*\$\{?` + regexp.QuoteMeta(name) + `\b`)
	for _, d := range t.documents {
		if at := reference.FindIndex(d.text); at != nil {
			return d.name, bytes.Count(d.text[:at[0]], []byte("\n")) + 1
		}
	}
	return t.mainFile, 0
}

// printable keeps a project's control characters away from the terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, text)
}
