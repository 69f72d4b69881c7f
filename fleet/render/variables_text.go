package render

import (
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/holes"
)

// emptyText is a variable whose value is always "". A string that is exactly ${lanes} takes the variable's type, and
// ${lanes}${atoll_text} is text, at sites of every version.
const emptyText = "atoll_text"

// settleText makes a number or a boolean arrive as text in a field that takes only text. A site that renders the chart
// would not see the change; such a chart gets the value itself instead, see renderForValues.
func (w *work) settleText(v *variant, o *object) {
	if v.helm.atSite || len(v.app.Variables) == 0 {
		return
	}
	for _, h := range holes.Find(o.data) {
		name := strings.TrimSuffix(strings.TrimPrefix(h.Text, "${"), "}")
		d, declared := v.app.Variables[name]
		if !declared || d.Type == wire.TypeString {
			continue
		}
		isMark := len(h.Path) == 3 && h.Path[0] == "metadata" && slices.Contains([]string{"labels", "annotations"}, h.Path[1])
		if isMark || w.kinds.IsText(textAt(o.data, "apiVersion"), o.kind(), h.Path) {
			setAt(o.data, h.Path, h.Text+"${"+emptyText+"}")
		}
	}
}
