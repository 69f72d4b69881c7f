package render

import (
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// settleBooleans reads an unquoted yes, no, on or off as the field's type asks. kubectl and Helm take these words for
// booleans, and atoll has always accepted them as text.
func (w *work) settleBooleans(v *variant, o *object) {
	if o.kind() == "CustomResourceDefinition" || (o.node == nil && o.rendered == "") {
		return
	}
	node := o.node
	for _, p := range w.kinds.Check(o.data) {
		if len(p.Path) == 0 {
			continue
		}
		if node == nil {
			docs, _ := repo.ParseYAML(o.file, []byte(o.rendered))
			if len(docs) != 1 || docs[0].Root == nil {
				return
			}
			node = docs[0].Root
		}
		word := nodeAt(node, p.Path)
		if word == nil || word.Kind != yaml.ScalarNode || word.Style != 0 || word.Tag != "!!str" {
			continue
		}
		var truth bool
		if word.Decode(&truth) != nil {
			continue
		}
		switch dryrun.At(o.data, p.Path) {
		case word.Value:
			setAt(o.data, p.Path, truth)
		case truth:
			if !v.helm.siteOnly { // a site reads the chart's output as Helm does
				setAt(o.data, p.Path, word.Value)
				v.helm.atSite = false
			}
		}
	}
}

func nodeAt(n *yaml.Node, at []string) *yaml.Node {
	for _, key := range at {
		if n == nil || n.Kind != yaml.SequenceNode {
			n = child(n, key)
		} else if i, err := strconv.Atoi(key); err == nil && i >= 0 && i < len(n.Content) {
			n = n.Content[i]
		} else {
			return nil
		}
	}
	return n
}

// setAt replaces a value that exists.
func setAt(tree any, at []string, value any) {
	key := at[len(at)-1]
	switch parent := dryrun.At(tree, at[:len(at)-1]).(type) {
	case wire.Manifest:
		parent[key] = value
	case []any:
		if i, err := strconv.Atoi(key); err == nil {
			parent[i] = value
		}
	}
}
