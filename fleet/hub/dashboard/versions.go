package dashboard

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// versionOrder are the bundles that sites run, most sites first.
type versionOrder struct {
	bundles []string
	sites   map[string]int
	states  map[string]map[string]int
}

func newOrder(at []AppAt) versionOrder {
	o := versionOrder{sites: map[string]int{}, states: map[string]map[string]int{}}
	for _, a := range at {
		if a.Bundle == "" {
			continue
		}
		o.sites[a.Bundle]++
		if o.states[a.Bundle] == nil {
			o.states[a.Bundle] = map[string]int{}
		}
		o.states[a.Bundle][a.State]++
	}
	o.bundles = slices.SortedFunc(maps.Keys(o.sites), func(a, b string) int {
		return cmp.Or(cmp.Compare(o.sites[b], o.sites[a]), cmp.Compare(a, b))
	})
	return o
}

func (o *versionOrder) index(bundle string) int { return slices.Index(o.bundles, bundle) }

// newestFirst sorts names of releases, which count up with leading zeros.
func newestFirst(releases []string) {
	slices.SortFunc(releases, func(a, b string) int { return strings.Compare(b, a) })
}
