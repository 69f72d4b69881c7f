package render

import (
	"slices"
	"strconv"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/podenv"
)

// settleEnv lets the last of a container's equally named environment variables win.
func (w *work) settleEnv(v *variant, o *object) {
	for _, d := range slices.Backward(podenv.Deduplicate(o.data)) {
		w.warnOf(o.finding(append(d.List, strconv.Itoa(d.Index)), d.Name+" is set more than once, and the last value wins",
			"remove this entry, unless the override is intended"))
		v.repeatedEnv = append(v.repeatedEnv, d.Name)
		if list := nodeAt(o.node, d.List); list != nil && d.Index < len(list.Content) { // for the lines of later findings
			list.Content = slices.Delete(list.Content, d.Index, d.Index+1)
		}
		if v.helm.atSite { // an older site would render the duplicate again
			v.requires = max(v.requires, wire.CapabilitySearch)
		}
	}
}
