package desired

import (
	"iter"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/render"
)

// renderedSites holds a release's apps by site.
type renderedSites map[string]renderedSite

// renderedSite is a site's []render.AppAt in two halves that are shared separately: sites mostly have the same bundles,
// and releases mostly leave a site's variables as they were.
type renderedSite struct {
	apps      []render.AppAt   // without Variables
	variables []map[string]any // parallel to apps
}

// add takes over the named sites from a rendering. other is another release's, or nil.
func (all renderedSites) add(result *render.Result, names iter.Seq[string], other renderedSites) {
	lists := map[string][]render.AppAt{} // by digests and reasons
	var key []byte
	var last renderedSite
	for name := range names {
		apps, ok := result.Sites[name]
		if !ok {
			continue
		}
		key = key[:0]
		for _, a := range apps {
			key = append(append(append(append(append(key, a.App...), 0), a.Digest...), a.Unfit...), 0)
		}
		list, known := lists[string(key)]
		if !known {
			list = slices.Clone(apps)
			for i := range list {
				list[i].Variables = nil
			}
			lists[string(key)] = list
		}
		last = renderedSite{list, variablesOf(apps, other[name].variables, last.variables)}
		all[name] = last
	}
}

// variablesOf returns the variables of apps: one of the candidates, if that is equal.
func variablesOf(apps []render.AppAt, candidates ...[]map[string]any) []map[string]any {
	same := func(a render.AppAt, values map[string]any) bool { return maps.Equal(a.Variables, values) } // all scalars
	for _, candidate := range candidates {
		if slices.EqualFunc(apps, candidate, same) {
			return candidate
		}
	}
	variables := make([]map[string]any, len(apps))
	for i, a := range apps {
		variables[i] = a.Variables
	}
	return variables
}
