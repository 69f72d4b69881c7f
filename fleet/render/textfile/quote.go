package textfile

import "go.yaml.in/yaml/v3"

// QuoteText quotes the dates of a YAML tree, and keys such as 8080, and reports whether there were any. JSON has both
// only as text, and kustomize would append a time to the date and fail on the key.
func QuoteText(n *yaml.Node) (changed bool) {
	for i, child := range n.Content {
		if child.Kind != yaml.ScalarNode {
			changed = QuoteText(child) || changed
			continue
		}
		isKey := n.Kind == yaml.MappingNode && i%2 == 0
		if tag := child.ShortTag(); tag == "!!timestamp" || (isKey && tag != "!!str" && tag != "!!merge") {
			child.Tag, child.Style, changed = "!!str", yaml.DoubleQuotedStyle, true
		}
	}
	return changed
}
