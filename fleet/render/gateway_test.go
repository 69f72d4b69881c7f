package render_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

const httpRoute = `apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: till}
spec:
  parentRefs: [{name: shop}]
  rules:
  - backendRefs: [{name: till, port: 80, weight: 90}]
`

func TestGatewayKindsAreValidatedWithoutCRDs(t *testing.T) {
	push := func(from, to string) string {
		return outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", strings.Replace(httpRoute, from, to, 1)), nil, render.Index{})
	}
	expectText(t, "valid", push("", ""), "!refused")
	expectText(t, "misspelt field", push("weight", "wieght"), "refused", "m.yaml:7", "wieght")
	expectText(t, "a CEL rule of the CRD", push("port: 80, ", ""), "refused", "Must have port for Service reference")
	expectText(t, "a kind that atoll does not carry", push("HTTPRoute", "TLSRoute"), "refused", "TLSRoute")
}

func TestOnlyAppsThatRelyOnTheCRDsNeedAnUpgrade(t *testing.T) {
	const ownCRD = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: httproutes.gateway.networking.k8s.io
  annotations: {api-approved.kubernetes.io: "https://github.com/kubernetes-sigs/gateway-api/pull/4530"}
spec:
  group: gateway.networking.k8s.io
  scope: Namespaced
  names: {kind: HTTPRoute, plural: httproutes}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
`
	const vouches = "apiVersions: [gateway.networking.k8s.io/v1]"
	experimental := httpRoute + "    retry: {attempts: 2}\n"
	other := strings.Replace(httpRoute, "name: till}", "name: other}", 1)
	for name, row := range map[string]struct {
		files []string
		held  string
	}{
		"built-in CRDs":          {[]string{"a/app.yaml", "", "a/m.yaml", httpRoute}, "a"},
		"the repository's CRDs":  {[]string{"a/app.yaml", "", "a/m.yaml", experimental, "b/app.yaml", "", "b/m.yaml", ownCRD}, ""},
		"CRDs from elsewhere":    {[]string{"a/app.yaml", vouches, "a/m.yaml", experimental}, ""},
		"one app of either sort": {[]string{"a/app.yaml", vouches, "a/m.yaml", experimental, "b/app.yaml", "", "b/m.yaml", other}, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			old := []render.Site{{Name: "old", Capability: new(wire.CapabilityLifecycle)}}
			held := ""
			for _, a := range mustRender(t, repoOf(row.files...), old, render.Index{}).Sites["old"] {
				if strings.HasPrefix(a.Unfit, "the site needs an upgrade") {
					held += a.App
				}
			}
			if held != row.held {
				t.Errorf("held back %q, want %q", held, row.held)
			}
		})
	}
}
