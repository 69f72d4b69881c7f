package reference_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/volume/metrics"
)

const metricsIntro = `# Metrics

<!-- Generated from fleet/hub, pkg/volume/metrics and pkg/datastore by scripts/reference. Do not edit. -->

This page lists atoll's own metric families, in the Prometheus text format. The Kubernetes components in a node or a
hub export their upstream metrics as well.

## Hub

The hub serves these at ` + "`/metrics`" + ` on its API port, to a user who is authorised for that path. With several
replicas, scrape each one: counters and sessions are per process. The label ` + "`of`" + ` is ` + "`look`" + ` for a whole
reconciliation of rollouts, and ` + "`decision`" + ` for its planning step.

`

const datastoreIntro = `
## Datastore

A standalone member serves these at ` + "`/metrics`" + ` when started with ` + "`atoll datastore --listen-metrics ADDRESS`" + `.
A member in front of an external database has none. ` + "`atoll server`" + ` does not export them: on a node, use
` + "`atoll status -o json`" + `.

`

const volumesIntro = `
## Volumes

The server that owns a [replicated volume](../site/replicated-volumes.md) adds these to its kubelet's ` + "`/metrics`" + `,
beside upstream's ` + "`kubelet_volume_stats_*`" + `. Its API server exports the same series, so scrape them from one of the two.

`

// metricsPage reads the declarations from the source, because neither list is exported and a running hub omits a
// family that has no sample yet.
func metricsPage(t *testing.T) string {
	var hub, datastore []string
	inspect(t, "fleet/hub/*.go", func(n ast.Node) {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return
		}
		// describe(NAME, HELP, LABEL...)
		if f, ok := call.Fun.(*ast.Ident); ok && f.Name == "describe" {
			if args := leadingStrings(call.Args); len(args) >= 2 {
				typ := "gauge"
				if strings.HasSuffix(args[0], "_total") {
					typ = "counter"
				}
				hub = append(hub, row(codes("atoll_hub_"+args[0]), typ, codes(args[2:]...), args[1]))
			}
		}
	})
	inspect(t, "pkg/datastore/*.go", func(n ast.Node) {
		// {NAME, TYPE, HELP, value}
		if lit, ok := n.(*ast.CompositeLit); ok {
			if f := leadingStrings(lit.Elts); len(f) == 3 && (f[1] == "gauge" || f[1] == "counter") {
				datastore = append(datastore, row(codes("atoll_datastore_"+f[0]), f[1], f[2]))
			}
		}
	})
	if len(hub) == 0 || len(datastore) == 0 {
		t.Fatalf("found %d metrics of the hub and %d of the datastore: their declarations have moved", len(hub), len(datastore))
	}
	slices.Sort(hub)
	var volumes []string
	for _, f := range metrics.Families() {
		volumes = append(volumes, row(codes(f.Name), "gauge", codes(f.Labels...), f.Help))
	}
	return metricsIntro + "| Name | Type | Labels | Description |\n|---|---|---|---|\n" + strings.Join(hub, "") +
		volumesIntro + "| Name | Type | Labels | Description |\n|---|---|---|---|\n" + strings.Join(volumes, "") +
		datastoreIntro + "| Name | Type | Description |\n|---|---|---|\n" + strings.Join(datastore, "")
}

// inspect visits every syntax node of the matching files, tests excluded.
func inspect(t *testing.T, pattern string, visit func(ast.Node)) {
	for _, name := range glob(t, pattern) {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, read(t, name), parser.SkipObjectResolution)
		must(t, err)
		for n := range ast.Preorder(file) {
			visit(n)
		}
	}
}

// leadingStrings returns the string literals at the start of a list of expressions.
func leadingStrings(list []ast.Expr) (out []string) {
	for _, e := range list {
		lit, ok := e.(*ast.BasicLit)
		if !ok {
			break
		}
		text, err := strconv.Unquote(lit.Value)
		if err != nil {
			break
		}
		out = append(out, text)
	}
	return out
}
