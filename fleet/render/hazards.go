package render

import (
	"bytes"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// hazard is something in a valid object that loses data, exposes a secret or gives a wrong result. It refuses the commit
// that adds or changes it. Otherwise it is a warning, so that what sites already run never blocks an urgent fix.
type hazard struct {
	repo.Finding
	parts [][]string // the paths that cause it; none means the whole object
}

// refuseIfNew notes a hazard. That of a workload must name its parts, because released workloads have pinned images.
func (o *object) refuseIfNew(f repo.Finding, parts ...[]string) {
	if !slices.ContainsFunc(o.hazards, func(h hazard) bool { return h.Finding == f }) {
		o.hazards = append(o.hazards, hazard{f, parts})
	}
}

// judgeHazards runs once it is known which sites get each variant.
func (w *work) judgeHazards() {
	assigned := map[*variant]bool{}
	for _, s := range w.sites {
		for _, a := range s.apps {
			if a.unfit == nil {
				assigned[a.v] = true
			}
		}
	}
	// A variant that no site gets has no released bundle either, and would count as new at every push. Only a fleet
	// without any site has nothing urgent to release.
	empty := len(w.sites) == 0 && !w.renderer.Shared
	for _, v := range w.variants {
		judged := w.before.previous.Known && (assigned[v] || empty)
		for _, f := range v.hazards {
			w.reportHazard(judged && len(w.releasedBundles(v.app.Name)) == 0, w.forSource(v, f), "a new app")
		}
		for _, o := range v.all() {
			for _, h := range o.hazards {
				w.reportHazard(judged && !w.isReleased(v, o, h.parts), h.Finding, "a push that adds or changes this")
			}
		}
	}
}

func (w *work) reportHazard(refuse bool, f repo.Finding, refusedIn string) {
	if !refuse {
		f.Try += "; the hub refuses it in " + refusedIn
	}
	if !slices.Contains(w.findings, f) { // several variants may have the object
		w.refuseIf(refuse, f)
	}
}

// isReleased reports whether some site is assigned an object with the same parts.
func (w *work) isReleased(v *variant, o *object, parts [][]string) bool {
	same := func(old wire.Manifest) bool { return manifest.IDOf(old) == o.id() && sameParts(old, o.data, parts) }
	return slices.ContainsFunc(w.releasedBundles(v.app.Name), func(digest wire.Digest) bool {
		b := w.before.contents(digest).bundle
		return b == nil || // what cannot be read must not block a push
			slices.ContainsFunc(b.Objects, same) || slices.ContainsFunc(b.Hooks, func(h wire.Hook) bool { return same(h.Object) })
	})
}

func sameParts(a, b wire.Manifest, parts [][]string) bool {
	if len(parts) == 0 {
		return sameJSON(withoutLabels(a), withoutLabels(b))
	}
	return !slices.ContainsFunc(parts, func(at []string) bool { return !sameJSON(dryrun.At(a, at), dryrun.At(b, at)) })
}

// withoutLabels leaves out what each version of a chart changes in all of its objects.
func withoutLabels(m wire.Manifest) wire.Manifest {
	out, metadata := maps.Clone(m), maps.Clone(manifest.Metadata(m))
	delete(metadata, "labels")
	out["metadata"] = metadata
	return out
}

// sameJSON compares trees whose numbers may have different Go types.
func sameJSON(a, b any) bool {
	x, errA := wire.Canonical(a)
	y, errB := wire.Canonical(b)
	return errA == nil && errB == nil && bytes.Equal(x, y)
}
