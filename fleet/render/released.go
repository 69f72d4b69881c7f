package render

import (
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// What sites have already gets a warning where something new is refused. A stricter check then blocks no unrelated push.

// refuseIf refuses the commit with a finding, or warns of it.
func (w *work) refuseIf(refuse bool, f repo.Finding) {
	if refuse {
		w.add(f)
	} else {
		w.warnOf(f)
	}
}

// releasedBundles returns the distinct bundles of an app that sites are assigned.
func (w *work) releasedBundles(app string) []wire.Digest {
	digests, known := w.released[app]
	if !known {
		distinct := map[wire.Digest]bool{}
		for _, apps := range w.before.previous.Sites {
			if digest := apps[app]; digest != "" {
				distinct[digest] = true
			}
		}
		digests = slices.Sorted(maps.Keys(distinct))
		w.released[app] = digests
	}
	return digests
}

// releasedObject returns an object as some site has it, or nil. The object need not have its namespace yet.
func (w *work) releasedObject(v *variant, o *object) *object {
	placed, bare := v.placedID(o), o.id()
	bare.Namespace = ""
	for _, digest := range w.releasedBundles(v.app.Name) {
		objects := w.before.contents(digest).objects
		for _, i := range []id{placed, bare} {
			if objects[i] != nil {
				return objects[i]
			}
		}
	}
	return nil
}

// releasedAt returns the bundle of an app that a site is assigned, which is empty if there is none.
func (w *work) releasedAt(site, app string) *contents {
	return w.before.contents(w.before.previous.Sites[site][app])
}
