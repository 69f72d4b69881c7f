package compose

import (
	"bytes"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"
)

// document is a file of the project, kept to give refusals a line: compose-go's result has no positions.
type document struct {
	name  string
	text  []byte
	roots []*yaml.Node // none for an env file
}

// place is a line of a file, or with line 0 the whole file.
type place struct {
	file string
	line int
}

// itemMark begins an element of a path that selects an item of a list. Messages leave such an element out.
const itemMark = "\x00"

// item returns the path of a service's mount by its target, or of a variable by its name.
func (s *service) item(list, name string) []string { return s.key(list, itemMark+name) }

func keyName(at []string) string {
	key, _, _ := strings.Cut(strings.Join(at, "."), "."+itemMark)
	return printable(key)
}

// shown turns an absolute path of the project into one that begins like the path on the command line.
func (t *translator) shown(absolute string) string {
	if relative, ok := below(t.project.WorkingDir, absolute); ok {
		return filepath.Join(filepath.Dir(t.mainFile), relative)
	}
	return absolute
}

// locate returns the file and line that have the longest part of a path. A key that a service gets through extends is
// thus reported at that service.
func (t *translator) locate(at []string) place {
	found, deepest := place{file: t.mainFile}, 1
	for _, d := range t.documents {
		for _, root := range d.roots {
			if depth, line := descend(root, at); depth >= deepest {
				found, deepest = place{d.name, line}, depth
			}
		}
	}
	return found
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
	wanted, isItem := strings.CutPrefix(name, itemMark)
	names := func(word string) bool { return isItem && path.Clean(word) == path.Clean(wanted) }
	if slices.ContainsFunc(strings.FieldsFunc(n.Value, func(r rune) bool { return r == ':' || r == '=' }), names) {
		return n, n
	}
	further := []*yaml.Node{n.Alias}
	if n.Kind == yaml.SequenceNode {
		further = n.Content
	}
	if n.Kind == yaml.MappingNode {
		for pair := range slices.Chunk(n.Content, 2) {
			if pair[0].Value == wanted || (pair[0].Value == "target" && names(pair[1].Value)) {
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
