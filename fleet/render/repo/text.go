package repo

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// withContent leaves out empty documents, such as the one after a last "---".
func withContent(docs []Document) []Document {
	return slices.DeleteFunc(docs, func(d Document) bool { return value{node: d.Root}.null() })
}

var leadingZero = regexp.MustCompile(`^[-+]?0[0-9_]+$`)

// Octals finds the numbers of a document whose leading zero changes their value. root may be nil.
func Octals(file string, root *yaml.Node) Findings {
	if root == nil || !hasLeadingZero(root) { // saves building the key of every value of every manifest
		return nil
	}
	l := loader{fleet: &Fleet{}}
	l.objectToOctals(value{file: file, node: root, out: &l.findings})
	return l.fleet.Objections
}

func hasLeadingZero(n *yaml.Node) bool {
	return (n.Tag == "!!int" && leadingZero.MatchString(n.Value)) || slices.ContainsFunc(n.Content, hasLeadingZero)
}

// objectToOctals finds numbers such as 0421, which YAML reads as 273. A store number and a file mode look alike, so
// neither reading is safe. Helm's values are left to Helm's rules.
func (l *loader) objectToOctals(v value) {
	switch n := v.node; {
	case n == nil:
	case n.Kind == yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			if key := n.Content[i].Value; key != "values" || (v.key != "" && !strings.HasSuffix(v.key, "]")) {
				l.objectToOctals(v.at(key, n.Content[i+1]))
			}
		}
	case n.Kind == yaml.SequenceNode:
		for _, item := range v.list() {
			l.objectToOctals(item)
		}
	case n.Tag == "!!int" && leadingZero.MatchString(n.Value):
		var octal int64
		decimal, err := strconv.ParseInt(strings.ReplaceAll(n.Value, "_", ""), 10, 64)
		if err == nil && n.Decode(&octal) == nil && octal != decimal {
			v.out = &l.fleet.Objections
			v.finding(fmt.Sprintf("%s has a leading zero, so YAML reads it as the octal number %d", n.Value, octal),
				`write %d for the number, "%s" for text, or %O if octal is meant`, decimal, n.Value, octal)
		}
	}
}
