package render

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/retention"
)

// Markers are annotations or labels that tell a site how to treat an object.
const (
	pruneMarker = "fleet.atoll.dev/prune" // never
	forceMarker = "fleet.atoll.dev/force" // enabled
	driftMarker = "fleet.atoll.dev/drift" // ignore
)

func (o *object) marked(name, value string) bool {
	return o.annotation(name) == value || textAt(o.data, "metadata", "labels", name) == value
}

// keptBy names the marker that leaves an object on the site after the object has left its app, if there is one.
func (o *object) keptBy() string {
	switch {
	case o.marked(wire.ResourcePolicyAnnotation, "keep"):
		return wire.ResourcePolicyAnnotation + ": keep"
	case o.marked(pruneMarker, "never"):
		return pruneMarker + ": never"
	case o.marked(driftMarker, "ignore"):
		return driftMarker + ": ignore"
	}
	return ""
}

// contents is a decoded bundle. A bundle that cannot be read any more has no objects.
type contents struct {
	bundle  *wire.Bundle // nil if unreadable
	objects map[id]*object
	hooks   map[id]bool
}

func (c *comparison) contents(d wire.Digest) *contents {
	if got, ok := c.decoded[d]; ok {
		return got
	}
	out := &contents{objects: map[id]*object{}, hooks: map[id]bool{}}
	c.decoded[d] = out
	b, err := wire.DecodeBundle(c.old(d))
	if err != nil {
		return out
	}
	out.bundle = b
	for _, data := range b.Objects {
		o := &object{data: data}
		out.objects[o.id()] = o
	}
	for _, h := range b.Hooks {
		out.hooks[(&object{data: h.Object}).id()] = true
	}
	return out
}

// removals collects what sites lose when they go from one bundle to another, and what the guards will say.
func (c *comparison) removals(deleted map[string]*Removal, step [2]wire.Digest, sites int) {
	before, after := c.contents(step[0]), c.contents(step[1])
	if before.bundle == nil {
		return
	}
	guards := cmp.Or(after.bundle, before.bundle).Guards // a removed app has only its old guards
	removed := step[1] == ""
	guarded, _ := team.Guarded(before.bundle.Objects...) // unreadable bounds are planned like any other app
	var staying, going []Removal
	var kept, unprotected []wire.Manifest // parallel to staying and going
	for _, data := range before.bundle.Objects {
		o := &object{data: data}
		i := o.id()
		if after.objects[i] != nil || after.hooks[i] {
			continue
		}
		r := removalOf(o, guards, removed)
		if guarded != nil && outlivesTeam(i, after) {
			r.Kept, r.Note, r.Held = true, "", "confines what the team leaves behind, unless a platform app has workloads there"
		}
		if r.Held != "" {
			staying, kept = append(staying, r), append(kept, data)
		} else {
			going, unprotected = append(going, r), append(unprotected, data)
		}
	}
	needed := retention.Needed(kept, unprotected, removed)
	for i, workload := range needed {
		going[i].Held = staying[workload].Object + " needs it"
	}
	held := guards.Holds(len(going)-len(needed), len(before.objects), removed)
	for _, r := range slices.Concat(staying, going) {
		// An object may be kept in one variant and deleted in another.
		key := fmt.Sprint(r.Object, r.Kept, r.Note)
		if deleted[key] == nil {
			deleted[key] = &Removal{Object: r.Object, Kept: r.Kept, Note: r.Note}
		}
		deleted[key].Sites += sites
		deleted[key].Held = cmp.Or(r.Held, held, deleted[key].Held)
	}
}

// outlivesTeam reports whether an object that leaves a guard is a limit on a namespace that the team has lost.
func outlivesTeam(i id, after *contents) bool {
	lost := after.objects[id{Kind: "Namespace", Name: i.Namespace}] == nil
	return i.Group == "admissionregistration.k8s.io" || (i.Name == team.ObjectName && lost)
}

// removalOf says what a site does with an object that has left its app.
func removalOf(o *object, guards wire.Guards, removed bool) Removal {
	i, marker := wire.Object(o.id()), o.keptBy()
	r := Removal{Object: o.id().String(), Held: cmp.Or(marker, guards.Keeps(i, removed)), Kept: marker != ""}
	if r.Held == "" && !(removed && guards.KeepOnRemoval) && retention.MayCascade(o.data) {
		r.Note = "unless a guarded object, such as a claim, would go with it"
	}
	return r
}

// removals returns the objects that ask to be kept, or the others.
func (a AppPlan) removals(kept bool) []Removal {
	return slices.DeleteFunc(slices.Clone(a.Deleted), func(r Removal) bool { return r.Kept != kept })
}

// writeRemovals lists every object, however many: a deletion must not be overlooked.
func (a AppPlan) writeRemovals(out io.Writer) {
	for _, section := range []struct {
		verb    string
		objects []Removal
	}{{"deletes", a.removals(false)}, {"leaves in place", a.removals(true)}} {
		if len(section.objects) > 0 {
			fmt.Fprintf(out, "\n%s %s:\n", a.Name, section.verb)
		}
		for _, r := range section.objects {
			note := ""
			switch {
			case r.Replaced:
				note = " (created again, because of " + forceMarker + ")"
			case r.Held != "":
				note = " (kept: " + r.Held + ")"
			case r.Note != "":
				note = " (" + r.Note + ")"
			}
			fmt.Fprintf(out, "  - %s on %s%s\n", r.Object, prose.Count(r.Sites, "site"), note)
		}
	}
}
