package render_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

const exportAndImport = `apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata:
  name: db
  annotations: {atoll.dev/export-to-sites: "shop-*"}
---
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceImport
metadata:
  name: db
  annotations: {atoll.dev/import-from-sites: hq}
spec: {type: ClusterSetIP, ports: [{port: 5432}]}
`

func TestExportsAndImportsAreValidated(t *testing.T) {
	push := func(from, to string) string {
		app := "variables: {peer: {type: string, default: hq}, bad: {type: string, default: Head Office}}"
		files := repoOf("a/app.yaml", app, "a/m.yaml", strings.Replace(exportAndImport, from, to, 1))
		return outcomeOf(files, []render.Site{{Name: "hq"}}, render.Index{})
	}
	expectText(t, "valid", push("", ""), "!refused", "!there is no site")
	expectText(t, "misspelt field", push("ports", "prots"), "refused", "m.yaml:12", "prots")
	expectText(t, "no audience", push(`{atoll.dev/export-to-sites: "shop-*"}`, "{}"), "refused", "atoll.dev/export-to-hub")
	expectText(t, "UDP", push("5432", "53, protocol: UDP"), "refused", "only TCP")
	expectText(t, "an address", push("type:", "ips: [10.0.0.1], type:"), "refused", "assigned by the site")
	expectText(t, "an unknown site", push("sites: hq", "sites: qh"), "!refused", "there is no site qh")
	expectText(t, "a variable", push("sites: hq", `sites: "${peer}"`), "!refused", "!there is no site")
	expectText(t, "a bad value of a variable", push("sites: hq", `sites: "${bad}"`), "refused", "not a site name")

	old := []render.Site{{Name: "hq", Capability: new(wire.CapabilityTelemetry)}}
	app := mustRender(t, repoOf("a/app.yaml", "", "a/m.yaml", exportAndImport), old, render.Index{}).Sites["hq"][0]
	expectText(t, "an older site", app.Unfit, "the site needs an upgrade")
}
