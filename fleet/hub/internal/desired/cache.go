package desired

import (
	"iter"

	"github.com/atollhq/atoll/fleet/render"
)

// renderedSites holds a release's apps by site.
type renderedSites map[string][]renderedApp

// renderedApp is a render.AppAt in a quarter of the memory. There is one for every site, app and cached release.
type renderedApp struct {
	*render.AppAt // shared between sites, and without Variables
	variables     map[string]any
}

// add takes over the named sites from a rendering.
func (all renderedSites) add(result *render.Result, names iter.Seq[string]) {
	type key struct{ app, digest, unfit string }
	shared := map[key]*render.AppAt{}
	lists := map[*render.AppAt][]renderedApp{} // by first element, for the lists that sites share
	for name := range names {
		apps, ok := result.Sites[name]
		if !ok {
			continue
		}
		if len(apps) > 0 && lists[&apps[0]] != nil {
			all[name] = lists[&apps[0]]
			continue
		}
		compact := make([]renderedApp, len(apps))
		for i, a := range apps {
			k := key{a.App, string(a.Digest), a.Unfit}
			if shared[k] == nil {
				shared[k] = &render.AppAt{App: a.App, Digest: a.Digest, Size: a.Size, Unfit: a.Unfit}
			}
			compact[i] = renderedApp{shared[k], a.Variables}
		}
		if all[name] = compact; len(apps) > 0 {
			lists[&apps[0]] = compact
		}
	}
}
