package render

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/fleet/render/manifest"
)

func serviceCRDs() builtinCRDs {
	return builtinCRDs{"the Multi-Cluster Services CRDs of atoll", wire.CapabilityRemote, mcs.Defines, mcs.Manifests}
}

// addServiceKinds also holds an app back from older sites if the repository carries the CRDs itself.
func (w *work) addServiceKinds() {
	w.addOnDemandKinds(serviceCRDs())
	for _, v := range w.variants {
		if slices.ContainsFunc(v.all(), func(o *object) bool { return manifest.IsRelayed(o.data) }) {
			v.requires = max(v.requires, wire.CapabilityRemote)
		}
	}
}
