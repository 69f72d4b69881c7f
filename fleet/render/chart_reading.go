package render

import (
	"slices"
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// warnOfHelmsReading finds where Helm's YAML 1.1 parser makes another object of a template's output than the other
// engines would. Helm's reading stands, because charts are written and tested against Helm.
func (v *variant) warnOfHelmsReading(o *object) {
	if o.kind() == "CustomResourceDefinition" { // large, and generated
		return
	}
	docs, rest := repo.ParseYAML(o.file, []byte(o.rendered))
	if len(docs) == 0 {
		return
	}
	// YAML also ends a document at a line of three dots.
	if len(rest) > 0 || slices.ContainsFunc(docs[1:], func(d repo.Document) bool { return len(d.Root.Content) > 0 }) {
		v.warnings = append(v.warnings, o.finding(nil, "Helm ignores the text that follows this object",
			"put a line with --- between objects"))
	}
	_, err := repo.Data(docs[0].Root)
	if err == nil { // a duplicate key has its own warning
		v.compareReadings(o, docs[0].Root, o.data, nil)
	}
}

func (v *variant) compareReadings(o *object, written *yaml.Node, read any, at []string) {
	switch read := read.(type) {
	case wire.Manifest:
		for i := 0; written.Kind == yaml.MappingNode && i+1 < len(written.Content); i += 2 {
			key := written.Content[i].Value
			path := append(slices.Clip(at), key)
			if value, ok := read[key]; ok {
				v.compareReadings(o, written.Content[i+1], value, path)
			} else {
				v.warnings = append(v.warnings, o.finding(path, "Helm reads this key as a boolean or a number, and renames the key",
					"put the key in quotes"))
			}
		}
	case []any:
		for i := 0; len(read) == len(written.Content) && i < len(read); i++ {
			v.compareReadings(o, written.Content[i], read[i], append(slices.Clip(at), strconv.Itoa(i)))
		}
	case string, int64:
		value, _ := repo.Data(written) // the whole document has passed
		if (written.Tag == "!!str" || written.Tag == "!!int") && value != read {
			v.warnings = append(v.warnings, o.finding(at, "Helm lets a later << replace this value", "move << above the key"))
		}
	}
}
