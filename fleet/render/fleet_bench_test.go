package render_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

const benchmarkApp = `apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      containers: [{name: app, image: "registry.example.com/%[1]s:1.%[2]d.0"}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: %[1]s}
data: {shop: "${shopName}"}
`

// BenchmarkPlanWithShopNames plans 30 apps of ten objects, of which five use the shop's name and one has it in a label.
func BenchmarkPlanWithShopNames(b *testing.B) {
	for _, sites := range []int{1000, 10_000} {
		var declared, objects strings.Builder
		for i := range sites {
			fmt.Fprintf(&declared, "---\nsite: s%05d\nvariables: {shopName: Shop-%d}\n", i, i)
		}
		for i := range 5 {
			text := fmt.Sprintf(benchmarkApp, fmt.Sprint("APP-", i), 1)
			if i == 0 {
				text = strings.Replace(text, "{name: APP-0}\ndata", "{name: APP-0, labels: {shop: '${shopName}'}}\ndata", 1)
			}
			objects.WriteString(text + "---\n")
		}
		files := repoOf("sites/all.yaml", declared.String())
		for i := range 30 {
			name := fmt.Sprintf("app%02d", i)
			files[name+"/app.yaml"] = &fstest.MapFile{Data: []byte("variables: {shopName: {type: string, required: true}}")}
			files[name+"/objects.yaml"] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(objects.String(), "APP", name))}
		}
		b.Run(fmt.Sprint(sites, " sites"), func(b *testing.B) {
			for b.Loop() {
				if _, _, findings := (&render.Renderer{}).Check(b.Context(), files, nil, render.Index{}); len(findings) > 0 {
					b.Fatal(findings)
				}
			}
		})
	}
}

// BenchmarkPushWithVariables checks a change of one image for 10,000 sites with 30 apps and values of their own.
func BenchmarkPushWithVariables(b *testing.B) {
	const sites, apps = 10_000, 30
	var declared strings.Builder
	files := fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1\nnamespace: default\n")}}
	for i := range sites {
		fmt.Fprintf(&declared, "---\nsite: s%05d\nvariables: {shopName: Shop %d, lanes: %d}\n", i, i, 1+i%12)
		if i%100 == 99 {
			files[fmt.Sprintf("sites/%d.yaml", i)] = &fstest.MapFile{Data: []byte(declared.String())}
			declared.Reset()
		}
	}
	load := func(version int) *repo.Fleet {
		for i := range apps {
			name, variables := fmt.Sprintf("app%02d", i), "variables:\n  shopName: {type: string, required: true}\n"
			if i%3 == 0 {
				variables += "  lanes: {type: int, default: 4}\n"
			}
			files["apps/"+name+"/app.yaml"] = &fstest.MapFile{Data: []byte(variables)}
			files["apps/"+name+"/objects.yaml"] = &fstest.MapFile{Data: fmt.Appendf(nil, benchmarkApp, name, version)}
			version = 0
		}
		fleet, findings := repo.Load(files)
		if err := findings.Err(); err != nil {
			b.Fatal(err)
		}
		return fleet
	}
	before, findings := render.Render(b.Context(), load(0), nil, render.Index{})
	if err := findings.Err(); err != nil {
		b.Fatal(err)
	}
	fleet, previous := load(1), before.Index()
	b.ReportAllocs()
	for b.Loop() {
		if result, findings := render.Render(b.Context(), fleet, nil, previous); len(findings) > 0 || result.Plan.SitesChanged != sites {
			b.Fatal(findings)
		}
	}
}
