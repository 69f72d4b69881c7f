package assignment

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api"
)

// Bundles is the content of a release: the digests of each app's variants.
type Bundles map[string][]string

// BundlesOf returns the content of a release.
func BundlesOf(rel *api.Release) Bundles {
	out := Bundles{}
	for _, a := range rel.Spec.Apps {
		for _, v := range a.Variants {
			out[a.Name] = append(out[a.Name], v.Digest)
		}
	}
	return out
}

// Has reports whether digests is a non-empty subset of an app's variants. A subset is the same content for fewer sites.
func (b Bundles) Has(app string, digests []string) bool {
	return len(digests) > 0 && !slices.ContainsFunc(digests, func(d string) bool { return !slices.Contains(b[app], d) })
}
