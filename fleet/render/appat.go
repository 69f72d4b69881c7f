package render

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/quantity"
)

// setValues stores the values of an app at a site. A map for every site and app would take hundreds of megabytes in a
// large fleet, and the apps of a site mostly ask for the same few variables, so those with equal values share one.
func (s *place) setValues(a *onSite, given map[string]repo.Given) {
	for _, other := range s.apps {
		if other == a {
			break
		}
		if maps.EqualFunc(other.values, given, func(v any, g repo.Given) bool { return v == g.Value }) {
			a.valueSet = other.valueSet
			return
		}
	}
	a.valueSet = &valueSet{}
	if len(given) == 0 {
		return
	}
	a.values = make(map[string]any, len(given))
	var key strings.Builder
	for _, name := range slices.Sorted(maps.Keys(given)) {
		a.values[name] = given[name].Value
		if text, _ := given[name].Value.(string); quantity.Huge(text) && strings.Trim(text, "0123456789+-. eEinumkKMGTP") == "" {
			a.hugeNumber = true // and no digest or UUID, which would cost a check for every site
		}
		if name != repo.VariableSite { // every site has another one
			fmt.Fprintf(&key, "%s=%v\x00", name, given[name].Value)
		}
	}
	a.key = key.String()
}

// appsAt is what a site gets of the variants that were made.
func (s *place) appsAt(made map[bundleKey]Variant) []AppAt {
	all := make([]AppAt, 0, len(s.apps))
	for _, a := range s.apps {
		bundle := made[a.bundleKey()]
		at := AppAt{App: a.v.app.Name, Digest: bundle.Digest, Size: bundle.Size, Variables: a.values}
		if a.unfit != nil {
			at.Unfit = a.unfit.why + ": " + a.unfit.remedy
		}
		all = append(all, at)
	}
	return all
}

// shared returns apps, made of what its neighbour has where both are equal. A hub keeps these for every site and several releases.
func shared(apps, neighbour []AppAt) []AppAt {
	equal := neighbour != nil && len(apps) == len(neighbour)
	for i, n := range neighbour[:min(len(apps), len(neighbour))] {
		a := &apps[i]
		same := maps.Equal(a.Variables, n.Variables) // texts, numbers and truth values
		if same {
			a.Variables = n.Variables
		}
		equal = equal && same && a.App == n.App && a.Digest == n.Digest && a.Unfit == n.Unfit
	}
	if equal {
		return neighbour
	}
	return apps
}
