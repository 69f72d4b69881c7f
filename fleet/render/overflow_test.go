package render_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func TestOverflowInThePlan(t *testing.T) {
	ingress := func(service, above, second string) string {
		return fmt.Sprintf(`apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: web
  annotations:
    %s
    %s
spec:
  defaultBackend: {service: {name: web, port: {number: 80}}}
  rules: [{http: {paths: [{path: /api, pathType: Prefix, backend: {service: {name: %s, port: {number: 80}}}}]}}]
`, service, above, second)
	}
	imported := func(sites string, port int) string {
		return fmt.Sprintf("apiVersion: multicluster.x-k8s.io/v1beta1\nkind: ServiceImport\nmetadata: {name: web, annotations: "+
			"{atoll.dev/import-from-sites: %q}}\nspec: {type: ClusterSetIP, ports: [{port: %d}]}\n", sites, port)
	}
	const service, above, current = "atoll.dev/overflow-service: web", "atoll.dev/overflow-above: '20'", wire.Capability
	valid, cloud := ingress(service, above, "web"), imported("s", 80)+"---\n"+strings.NewReplacer("stock", "web", "shop-*", "s").Replace(exportedStock)
	for name, row := range map[string]struct {
		ingress, other string
		level          int
		want           []string
	}{
		"valid":            {valid, cloud, current, []string{"!warning", "!refused"}},
		"turned off":       {ingress("atoll.dev/overflow-service: ''", above, "web"), cloud, current, []string{"!warning", "!refused"}},
		"from a variable":  {ingress("atoll.dev/overflow-service: '${site}'", above, "web"), cloud, current, []string{"!refused"}},
		"an old site":      {valid, cloud, wire.CapabilityRuns, []string{"app a stays as it is", "capability level 12", "!refused"}},
		"no number":        {ingress(service, "atoll.dev/overflow-above: many", "web"), cloud, current, []string{"refused", "a/m.yaml:7", "a number of requests"}},
		"no threshold":     {ingress(service, "", "web"), cloud, current, []string{"refused", "a/m.yaml:6", "lacks a threshold"}},
		"misspelt":         {ingress("atoll.dev/overflow-servise: web", above, "web"), cloud, current, []string{"refused", "a/m.yaml:6", "is not supported"}},
		"several Services": {ingress(service, above, "api"), cloud, current, []string{"refused", "a/m.yaml:6", "several Services"}},
		"no import":        {valid, "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\n", current, []string{"a/m.yaml:6", "brings the ServiceImport web", "!refused"}},
		"two sites":        {valid, imported("s, t", 80), current, []string{"names 2 sites", "!refused"}},
		"another port":     {valid, imported("s", 8080), current, []string{"lacks the port", "!refused"}},
	} {
		files := repoOf("a/app.yaml", "namespace: shop\n", "a/m.yaml", row.ingress, "b/app.yaml", "namespace: shop\n", "b/m.yaml", row.other)
		expectText(t, name, outcomeOf(files, []render.Site{{Name: "s", Capability: &row.level}}, render.Index{}), row.want...)
	}
}
