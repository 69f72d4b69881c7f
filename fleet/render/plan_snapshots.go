package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// snapshotWarnings names the snapshots that will not be there when they are needed. An undo and a rollback have no
// plan, so the push that brings a snapshot is the last occasion to say so.
func (c *comparison) snapshotWarnings(app string) (warnings []string) {
	type risk struct{ what, why string }
	sites := map[risk]int{}
	for step, all := range c.changes[app] {
		if step[0] == step[1] {
			continue
		}
		before, after := c.contents(step[0]), c.contents(step[1])
		if after.bundle == nil {
			continue
		}
		// Going back applies the former bundle's guards, or removes a new app under its own.
		back, isNew := cmp.Or(before.bundle, after.bundle).Guards, step[0] == ""
		for _, o := range after.snapshots() {
			i := o.id()
			switch {
			case before.objects[i] != nil:
			case before.hooks[i] && after.hooks[i] && i.Name != "" && removalOf(o, after.bundle.Guards, false).Held != "":
				sites[risk{"the hook " + i.String() + " is not taken again",
					"the existing snapshot is kept; put the version into its name"}] += all
			case removalOf(o, back, isNew).Held == "":
				sites[risk{"going back may delete " + i.String(),
					"guards.allowDelete covers it; name only old snapshots there, as " + i.Kind + "/NAME"}] += all
			}
		}
	}
	for r, n := range sites {
		warnings = append(warnings, fmt.Sprintf("app %s: %s on %s: %s", app, r.what, prose.Count(n, "site"), r.why))
	}
	slices.Sort(warnings)
	return warnings
}

// snapshots returns those among a bundle's objects and hooks.
func (c *contents) snapshots() []*object {
	all := slices.Collect(maps.Values(c.objects))
	for _, h := range c.bundle.Hooks {
		all = append(all, &object{data: h.Object})
	}
	return slices.DeleteFunc(all, func(o *object) bool { return !wire.Object(o.id()).IsSnapshot() })
}
