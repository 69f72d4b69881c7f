package importer

import (
	"maps"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// The YAML library adds empty lines when it writes a folded text (>) that has indented lines. kustomize has that fault,
// and atoll does not.

var (
	foldedHeader = regexp.MustCompile(`(?m)\s>[-+\d]*\s*(#.*)?$`)
	indentedLine = regexp.MustCompile(`\n[ \t]`)
)

// unfold makes such texts literal (|), which keeps their values, and reports whether there was one.
func unfold(n *yaml.Node) (found bool) {
	if n.Style&yaml.FoldedStyle != 0 && indentedLine.MatchString(n.Value) {
		n.Style, found = n.Style&^yaml.FoldedStyle|yaml.LiteralStyle, true
	}
	for _, child := range n.Content {
		found = unfold(child) || found
	}
	return found
}

// findFolded looks at the files that kustomize has read.
func (im *importer) findFolded(files []string) {
	for _, name := range files {
		if _, known := im.folded[name]; known || !isYAML(name) {
			continue
		}
		im.folded[name] = false
		if data, err := repo.ReadFile(im.input.written, name); err == nil && foldedHeader.Match(data) {
			roots, _ := documents(data)
			im.folded[name] = slices.ContainsFunc(roots, func(root *yaml.Node) bool {
				return isObjectNode(root) && unfold(root)
			})
		}
	}
}

func (im *importer) noteFolded() {
	for _, name := range slices.Sorted(maps.Keys(im.folded)) {
		if im.folded[name] {
			im.note("sites get folded text (>) as it is written, without the empty lines that kustomize adds before its indented lines: %s", name)
		}
	}
}
