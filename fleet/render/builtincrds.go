package render

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
	gatewaycrd "github.com/atollhq/atoll/internal/contract/gateway/crd"
	snapshotcrd "github.com/atollhq/atoll/internal/contract/volume/crd"
)

// builtinCRDs is a set of CRDs that a site's agent installs on demand.
type builtinCRDs struct {
	source    string // for findings
	level     int    // the capability level from which sites carry the set
	defines   func(group, kind string) bool
	manifests func() ([][]byte, error)
}

// addBuiltinKinds learns the kinds of the built-in CRDs that apps rely on. Call it after addCustomKinds.
func (w *work) addBuiltinKinds() {
	w.addOnDemandKinds(builtinCRDs{"the Gateway API CRDs of atoll", wire.CapabilityTraffic, gatewaycrd.Defines, gatewaycrd.Manifests})
	w.addOnDemandKinds(builtinCRDs{"the VolumeSnapshot CRDs of atoll", wire.CapabilityVolumes, snapshotcrd.Defines, snapshotcrd.Manifests})
	w.addServiceKinds()
}

// addOnDemandKinds does nothing for a repository that carries these CRDs, or vouches for all objects of these kinds, because
// its sites may have another release of the CRDs and another controller.
func (w *work) addOnDemandKinds(set builtinCRDs) {
	var users []*variant
	for _, v := range w.variants {
		if slices.ContainsFunc(v.all(), set.replacedBy) {
			return
		}
		if slices.ContainsFunc(v.all(), func(o *object) bool { return set.neededBy(v.app, o) }) {
			users = append(users, v)
		}
	}
	if len(users) == 0 {
		return
	}
	for _, v := range users {
		v.requires = max(v.requires, set.level)
	}
	manifests, err := set.manifests()
	if err != nil {
		w.add(repo.Finding{File: set.source, Text: err.Error()})
	}
	for _, manifest := range manifests {
		definitions, findings := parseObjects(set.source, manifest)
		for _, d := range definitions {
			if err := w.kinds.Add(d.data); err != nil {
				findings = append(findings, repo.Finding{File: set.source, Text: err.Error()})
			}
			w.server.defines(d)
		}
		for _, f := range findings {
			w.add(f)
		}
	}
	w.keepVouchedUnchecked(set)
}

// keepVouchedUnchecked keeps one app's use of the built-in kinds from subjecting other apps to their schemas.
func (w *work) keepVouchedUnchecked(set builtinCRDs) {
	for _, v := range w.variants {
		for _, o := range v.all() {
			if set.defines(o.id().Group, o.kind()) && definedElsewhere(v.app, o) {
				o.unchecked = true
			}
		}
	}
}

func (set builtinCRDs) replacedBy(o *object) bool {
	return o.is("apiextensions.k8s.io", "CustomResourceDefinition") &&
		set.defines(textAt(o.data, "spec", "group"), textAt(o.data, "spec", "names", "kind"))
}

func (set builtinCRDs) neededBy(app *repo.App, o *object) bool {
	return set.defines(o.id().Group, o.kind()) &&
		!allowed(app.Allow.Schema, o) && !definedElsewhere(app, o) && o.annotation(SchemaAnnotation) != "off"
}
