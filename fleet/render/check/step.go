package check

import (
	"iter"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
)

// Step is the change from the previous release to the commit.
type Step struct {
	// Before has the bundles that sites were assigned, by site and app.
	Before map[string]map[string]wire.Digest
	// ValuesBefore returns the values that an app had at a site. known is false if the caller has given none at all.
	ValuesBefore func(site, app string) (values manifest.Values, known bool)
	// After yields what the commit assigns to a site.
	After      func(site string) iter.Seq[AppAt]
	SameValues func(a, b manifest.Values) bool
	// Bundle returns a bundle of either side, and Object one of its objects. Both return nil if there is none.
	Bundle func(wire.Digest) *wire.Bundle
	Object func(wire.Digest, manifest.ID) wire.Manifest
	// KeepsRemoved reports whether a site keeps an object that has left an app with these guards.
	KeepsRemoved func(wire.Manifest, wire.Guards) bool
}

// AppAt is the bundle and the values of one app at one site.
type AppAt struct {
	App       string
	Digest    wire.Digest
	Variables manifest.Values
	Unfit     bool // see SiteApp
}

// changesAny reports whether the commit gives a site another bundle or other values for one of some apps.
func (s *Step) changesAny(site string, counts func(app string) bool) bool {
	for a := range s.After(site) {
		if !counts(a.App) {
			continue
		}
		if a.Digest != s.Before[site][a.App] {
			return true
		}
		if old, known := s.ValuesBefore(site, a.App); known && !s.SameValues(old, a.Variables) {
			return true
		}
	}
	return false
}

// released reports whether the previous release gives an app's object to any site.
func (s *Step) released(app string, object manifest.ID) bool {
	for _, bundles := range s.Before {
		if digest := bundles[app]; digest != "" && s.Object(digest, object) != nil {
			return true
		}
	}
	return false
}

// variantOf returns a bundle's objects and hooks, which have no file. It has none if the bundle cannot be read.
func (s *Step) variantOf(digest wire.Digest) *Variant {
	v, b := &Variant{}, s.Bundle(digest)
	if b == nil {
		return v
	}
	for _, data := range b.Objects {
		v.Objects = append(v.Objects, &Object{Data: data})
	}
	for _, h := range b.Hooks {
		v.Hooks = append(v.Hooks, &Object{Data: h.Object})
	}
	return v
}
