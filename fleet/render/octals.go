package render

import (
	"strings"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/contract/settings"
)

// checkOctals finds numbers such as 010, which YAML reads as 8. SiteSettings and the kinds of devices have no field
// in which octal makes sense. In other kinds any but a file mode is a hazard, or gets a warning if the file may be a
// third party's.
func (w *work) checkOctals(o *object) {
	if o.kind() == "CustomResourceDefinition" {
		return
	}
	own := o.is(settings.Group, settings.Kind) || o.is(settings.Group, device.Kind) || o.is(settings.Group, device.ModelKind)
	node := o.node
	if node == nil && (own || strings.Contains(o.rendered, " 0")) {
		if docs, _ := repo.ParseYAML(o.file, []byte(o.rendered)); len(docs) == 1 {
			node = docs[0].Root
		}
	}
	for _, f := range repo.Octals(o.file, node) {
		if o.node == nil {
			f.Line = 0 // of the template's output
		}
		switch {
		case own:
			w.add(f)
		case strings.HasSuffix(strings.ToLower(f.Key), "mode"):
		case o.node == nil || o.fetched:
			w.warnOf(f)
		default:
			o.refuseIfNew(f, strings.FieldsFunc(f.Key, func(r rune) bool { return strings.ContainsRune(".[]", r) }))
		}
	}
}
