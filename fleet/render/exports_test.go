package render_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

const (
	exportedStock = `apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata:
  name: stock
  annotations: {atoll.dev/export-to-sites: "shop-*"}
---
{apiVersion: v1, kind: Service, metadata: {name: "stock"}, spec: {ports: [{port: 80}]}}
`
	importedStock = `apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceImport
metadata:
  name: stock
  annotations: {atoll.dev/import-from-sites: "${from}"}
spec: {type: ClusterSetIP, ports: [{port: 80}]}
`
)

func TestPlanComparesExportsAndImports(t *testing.T) {
	shop := map[string]string{"role": "shop"}
	sites := []render.Site{{Name: "hq", Labels: map[string]string{"role": "hq"}}, {Name: "shop-1", Labels: shop}, {Name: "shop-2", Labels: shop}}
	for name, row := range map[string]struct {
		from, to string
		want     []string
	}{
		"valid":             {"", "", []string{"!warning"}},
		"another name":      {"name: stock", "name: stok", []string{"a/m.yaml:4", "the Service shop/stok", "b/m.yaml:5", "exports shop/stock at site hq"}},
		"another namespace": {"name: stock", "name: stock\n  namespace: default", []string{"the Service default/stock", "exports shop/stock at site hq"}},
		"headless":          {"{ports", "{clusterIP: None, ports", []string{"headless", "!b/m.yaml"}},
		"UDP":               {"80", "80, protocol: UDP", []string{"its Service has no TCP port"}},
		"another port":      {"80", "8080", []string{"b/m.yaml:6", "has no TCP port 80", "[8080]"}},
		"one site left out": {"shop-*", "shop-1", []string{"does not export shop/stock to shop-2"}},
		"a misspelt site":   {"shop-*", "shpo-1", []string{"a/m.yaml:5", "there is no site shpo-1", "to shop-1", "!to shop-2"}},
	} {
		files := repoOf(
			"a/app.yaml", "{namespace: shop, targets: [{sites: role=hq}]}", "a/m.yaml", strings.Replace(exportedStock, row.from, row.to, 1),
			"b/app.yaml", "{namespace: shop, targets: [{sites: role=shop}], variables: {from: {type: string, default: hq}}}", "b/m.yaml", importedStock)
		expectText(t, name, outcomeOf(files, sites, render.Index{}), append(row.want, "!refused")...)
	}
}
