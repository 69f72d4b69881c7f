package render

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/internal/ingress/gateway/crd"
)

// addGatewayKinds learns the Gateway API kinds that a site's agent installs on demand, if an app relies on that. Call it
// after addCustomKinds. A repository that carries these CRDs, or vouches for all objects of these kinds, is rendered
// without them, because its sites may have another release of Gateway API and another controller.
func (w *work) addGatewayKinds() {
	var users []*variant
	for _, v := range w.variants {
		if slices.ContainsFunc(v.all(), definesGatewayKind) {
			return
		}
		if slices.ContainsFunc(v.all(), func(o *object) bool { return needsGatewayCRD(v.app, o) }) {
			users = append(users, v)
		}
	}
	if len(users) == 0 {
		return
	}
	for _, v := range users {
		v.requires = max(v.requires, wire.CapabilityTraffic)
	}
	const source = "the Gateway API CRDs of atoll"
	manifests, err := crd.Manifests()
	if err != nil {
		w.add(repo.Finding{File: source, Text: err.Error()})
	}
	for _, manifest := range manifests {
		definitions, findings := parseObjects(source, manifest)
		for _, d := range definitions {
			if err := w.kinds.Add(d.data); err != nil {
				findings = append(findings, repo.Finding{File: source, Text: err.Error()})
			}
			w.server.defines(d)
		}
		for _, f := range findings {
			w.add(f)
		}
	}
	w.keepVouchedUnchecked()
}

// keepVouchedUnchecked keeps one app's use of the built-in kinds from subjecting other apps to their schemas.
func (w *work) keepVouchedUnchecked() {
	for _, v := range w.variants {
		for _, o := range v.all() {
			if crd.Defines(o.id().Group, o.kind()) && definedElsewhere(v.app, o) {
				o.unchecked = true
			}
		}
	}
}

func definesGatewayKind(o *object) bool {
	return o.is("apiextensions.k8s.io", "CustomResourceDefinition") &&
		crd.Defines(textAt(o.data, "spec", "group"), textAt(o.data, "spec", "names", "kind"))
}

func needsGatewayCRD(app *repo.App, o *object) bool {
	return crd.Defines(o.id().Group, o.kind()) &&
		!allowed(app.Allow.Schema, o) && !definedElsewhere(app, o) && o.annotation(SchemaAnnotation) != "off"
}
