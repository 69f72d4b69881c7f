package render_test

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
)

func newWorkers(t *testing.T, limits render.Limits) *render.Workers {
	workers := render.NewWorkers([]string{"env", serve + "=1", os.Args[0]}, limits)
	t.Cleanup(workers.Close)
	return workers
}

const (
	endlessTemplate = `{{range 999999999999}}{{end}}`
	growingTemplate = `{{$x := "aaaaaaaa"}}{{range until 40}}{{$x = print $x $x}}{{end}}`
	smallService    = "apiVersion: v1\nkind: Service\nmetadata: {name: web, annotations: {x: aaaaaaaa}}\nspec: {ports: [{port: 80}]}\n"
	// Only the kind's own rule knows that size is a quantity.
	endlessRule = `apiVersion: example.com/v1
kind: Disk
metadata: {name: big}
spec: {size: "1e-999999999"}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: disks.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Disk, plural: disks}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              size: {type: string, maxLength: 20, x-kubernetes-validations: [{rule: "isQuantity(self)"}]}
`
)

// push checks an owner's commit as the hub does.
func push(ctx context.Context, r render.Renderer, team string, files fs.FS) repo.Findings {
	fleet, findings := r.Workers.Load(ctx, team, "", files, func(team string) fs.FS { return repo.TeamFiles(files, team) })
	if len(findings) == 0 {
		rest := render.Renderer{Accepted: true, Made: func(string, string) ([]byte, error) { return nil, nil }}
		_, findings = r.RenderChange(ctx, fleet, render.Change{Team: team, Rest: rest}, nil, render.Index{})
	}
	return findings
}

func TestWorkThatNeverReturnsIsRefused(t *testing.T) {
	slow := newWorkers(t, render.Limits{StepTime: 3 * time.Second})
	large := newWorkers(t, render.Limits{MemoryBytes: checktest.MemoryLimit(128 << 20)})
	doublingType := "[1]" + strings.Repeat(".map(x, {x: x})", 40) + " == []"
	for name, row := range map[string]struct {
		workers    *render.Workers
		team, want string
		files      []string
	}{
		"looping template": {slow, "t", "web/app.yaml: rendering variant base needs too much time",
			[]string{"Chart.yaml", webChart, "templates/a.yaml", endlessTemplate}},
		"growing template": {large, "", "web/app.yaml: rendering variant base needs too much memory",
			[]string{"Chart.yaml", webChart, "templates/a.yaml", growingTemplate}},
		"kustomize": {large, "t", "web/app.yaml: rendering variant base needs too much memory",
			[]string{"a.yaml", smallService, "kustomization.yaml", "resources: [a.yaml]\nreplacements:\n" + strings.Repeat(doubling, 40)}},
		"validation rule": {slow, "", "web/a.yaml:1: checking Disk default/big needs too much time", []string{"a.yaml", endlessRule}},
		"variable": {large, "t", "needs too much memory", []string{
			"a.yaml", strings.Replace(smallService, "aaaaaaaa", `"`+strings.Repeat("${memory}", 500_000)+`"`, 1),
			"app.yaml", strings.Replace(memoryVariable, "1Gi", strings.Repeat("a", 1000), 1)}},
		"health rule": {slow, "", "web/app.yaml: reading the file needs too much", []string{
			"a.yaml", smallService, "app.yaml", "health: [{name: a, cel: {apiVersion: v1, kind: Service, name: web, healthy: '" + doublingType + "'}}]\n"}},
	} {
		t.Run(name, func(t *testing.T) {
			findings := push(t.Context(), render.Renderer{Workers: row.workers}, row.team, webFleet(row.team, row.files...))
			if !strings.Contains(findings.Error(), row.want) {
				t.Errorf("got %v", findings)
			}
		})
	}
	if findings := push(t.Context(), render.Renderer{Workers: large}, "t", webFleet("t", "a.yaml", smallService)); len(findings) > 0 {
		t.Errorf("the next push: %v", findings)
	}
}

func TestARunawayVariantOfAReleaseIsTriedOnce(t *testing.T) {
	chart := fstest.MapFS{
		"Chart.yaml":       {Data: []byte(webChart)},
		"templates/a.yaml": {Data: []byte(smallService + "{{if and .Values.a .Values.b}}" + growingTemplate + "{{end}}")},
	}
	app := "engine: helm\narchive: {url: 'https://example.com/a.tgz', checksum: 'sha256:" + strings.Repeat("0", 64) + "'}\n" +
		"overlays: [{name: a, sites: a, values: {a: true}}, {name: b, sites: b, values: {b: true}}]\n"
	sites := []render.Site{{Name: "s2", Labels: map[string]string{"a": "1", "b": "1"}}}
	workers := newWorkers(t, render.Limits{MemoryBytes: checktest.MemoryLimit(128 << 20)})
	for _, team := range []string{"", "t"} {
		builds := 0
		r := render.Renderer{
			Accepted: true, Workers: workers, Commit: func(string) string { return "commit of " + team },
			Archives: func(context.Context, string, string) (fs.FS, error) { builds++; return chart, nil },
		}
		for _, want := range []int{2, 1} { // the base, and at first a+b
			builds = 0
			_, result, findings := r.Check(t.Context(), webFleet(team, "app.yaml", app), sites, render.Index{})
			if len(findings) > 0 {
				t.Fatal(findings)
			}
			other := result.Sites["s1"][1]
			if builds != want || other.Digest == "" || other.Unfit != "" || !strings.Contains(fmt.Sprint(result.Missing, result.Sites["s2"]), "needs too much") {
				t.Errorf("team %q: %d builds, missing %v, sites %v", team, builds, result.Missing, result.Sites)
			}
		}
	}
}

func TestWorkersGiveTheSameResult(t *testing.T) {
	workers := newWorkers(t, render.Limits{})
	linked := webFleet("t")
	linked[".teams/t/shared.yaml"] = &fstest.MapFile{Data: []byte(smallService)}
	linked[".teams/t/web/a.yaml"] = &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte("../shared.yaml")}
	previous := mustRender(t, copyOf(t), nil, render.Index{}).Index()
	for name, files := range map[string]fs.FS{"example": copyOf(t), "team's link": linked, "broken": copyOf(t, "apps/pos/base/service.yaml", "")} {
		_, want, wantFindings := (&render.Renderer{}).Check(t.Context(), files, nil, previous)
		_, got, findings := (&render.Renderer{Workers: workers}).Check(t.Context(), files, nil, previous)
		if !reflect.DeepEqual(got, want) || !reflect.DeepEqual(findings, wantFindings) || (want == nil) != (name == "broken") {
			t.Errorf("%s: the results differ; findings %v, want %v", name, findings, wantFindings)
		}
	}
}
