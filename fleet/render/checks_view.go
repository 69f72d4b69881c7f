package render

import (
	"cmp"
	"iter"
	"sync"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/check"
	"github.com/atollhq/atoll/fleet/render/manifest"
)

// commitView converts the state of a rendering to the types of package check. The objects' data is shared, not copied.
type commitView struct {
	w        *work
	variants map[*variant]*check.Variant // checks use the pointers as keys, so each variant is converted once
}

func (w *work) newCommit(stage check.Stage) *check.Commit {
	view := commitView{w, map[*variant]*check.Variant{}}
	commit := &check.Commit{
		Fleet: w.fleet, Variants: view.ofVariants(w.variants), Incomplete: w.incomplete, KubernetesOf: w.kubernetesOf,
		NewlyOutside: w.renderer.NewlyOutside, Reporter: reporter{w},
	}
	if w.platform != nil {
		commit.Platform = sync.OnceValue(func() []*check.Variant { return view.ofVariants(w.platform()) })
	}
	withApps := stage >= check.Sites
	for _, s := range w.sites {
		commit.Sites = append(commit.Sites, view.ofSite(s, withApps))
	}
	if withApps && len(w.sites) == 0 {
		commit.FirstSite = view.ofSite(w.siteWithoutLabels(), true)
	}
	return commit
}

func (view commitView) ofSite(s *place, withApps bool) *check.Site {
	site := &check.Site{
		Name: s.name, File: s.file, Line: s.line, Declared: s.declared, Authored: view.w.authors(s),
		Labels: s.labels, Cohorts: s.cohorts, TimeZone: s.timeZone, Adopted: s.adopted, Nodes: s.nodes,
		Capability: *cmp.Or(s.level, new(wire.Capability)),
	}
	for _, size := range s.nodeSizes {
		site.NodeSizes = append(site.NodeSizes, check.NodeSize(size))
	}
	if withApps {
		site.Lineup, site.Apps = s.lineup, make([]check.SiteApp, len(s.apps))
		for i, a := range s.apps {
			site.Apps[i] = check.SiteApp{Variant: view.ofVariant(a.v), Values: a.values, Unfit: a.unfit != nil}
		}
	}
	return site
}

func (view commitView) ofVariants(variants []*variant) []*check.Variant {
	all := make([]*check.Variant, len(variants))
	for i, v := range variants {
		all[i] = view.ofVariant(v)
	}
	return all
}

func (view commitView) ofVariant(v *variant) *check.Variant {
	if known := view.variants[v]; known != nil {
		return known
	}
	out := &check.Variant{App: v.app}
	out.WithSamples = func(given manifest.Values) manifest.Values { return view.w.withSamples(v.app, given) }
	for _, o := range v.objects {
		object := o.view()
		object.Allowed = allowed(v.app.Allow.Schema, o)
		out.Objects = append(out.Objects, object)
	}
	for _, h := range v.hooks {
		out.Hooks = append(out.Hooks, h.view())
	}
	view.variants[v] = out
	return out
}

func (o *object) view() *check.Object {
	return &check.Object{Data: o.data, File: o.file, Unchecked: o.unchecked, Locate: o.finding, RefuseIfNew: o.refuseIfNew}
}

func (c *comparison) view() *check.Step {
	return &check.Step{
		Before: c.previous.Sites, ValuesBefore: c.previous.valuesAt, SameValues: c.compared.same,
		After: func(site string) iter.Seq[check.AppAt] {
			return func(yield func(check.AppAt) bool) {
				for _, a := range c.r.Sites[site] {
					if !yield(check.AppAt{App: a.App, Digest: a.Digest, Variables: a.Variables, Unfit: a.Unfit != ""}) {
						return
					}
				}
			}
		},
		Bundle: func(d wire.Digest) *wire.Bundle { return c.contents(d).bundle },
		Object: func(d wire.Digest, i id) wire.Manifest {
			if o := c.contents(d).objects[i]; o != nil {
				return o.data
			}
			return nil
		},
		KeepsRemoved: func(m wire.Manifest, guards wire.Guards) bool {
			return removalOf(&object{data: m}, guards, false).Held != ""
		},
	}
}
