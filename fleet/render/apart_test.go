package render_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/apart"
	"github.com/atollhq/atoll/fleet/render/repo"
)

const serve = "RENDER_TEST_SERVE"

func TestMain(m *testing.M) {
	if os.Getenv(serve) == "" {
		os.Exit(m.Run())
	}
	if err := render.Serve(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// What grows without bounds ends a child and is a finding; everything else gives the same as in this process.
func TestApart(t *testing.T) {
	t.Setenv(serve, "1")
	child := &apart.Child{Command: []string{os.Args[0]}}
	defer child.Close()
	load := func(files fstest.MapFS) *repo.Fleet {
		t.Helper()
		fleet, findings := repo.Load(files)
		if len(findings) > 0 {
			t.Fatal(findings)
		}
		return fleet
	}
	r := render.Renderer{Apart: child}
	for name, row := range map[string]struct {
		changes []string
		place   string
	}{
		"chart": {[]string{"apps/signage/chart/templates/playlist.yaml", `{{$x := "aaaaaaaa"}}{{range until 40}}{{$x = print $x $x}}{{end}}`}, "apps/signage"},
		"kustomize": {[]string{
			"apps/pos/base/kustomization.yaml", "resources: [deployment.yaml, service.yaml]\nreplacements:\n" + strings.Repeat(doubling, 40),
			"apps/pos/base/service.yaml", "apiVersion: v1\nkind: Service\nmetadata: {name: pos, annotations: {x: aaaaaaaa}}\nspec: {ports: [{port: 80}]}\n",
		}, "apps/pos"},
	} {
		t.Run(name, func(t *testing.T) {
			_, findings := r.Render(t.Context(), load(copyOf(t, row.changes...)), nil, render.Index{})
			if text := fmt.Sprint(findings); !strings.Contains(text, "needs too much") || !strings.Contains(text, row.place) {
				t.Errorf("the findings: %s", text)
			}
		})
	}
	began := time.Now()
	got, findings := r.Render(t.Context(), load(copyOf(t)), nil, render.Index{})
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	t.Log("rendered apart in", time.Since(began))
	want := mustRender(t, copyOf(t), nil, render.Index{})
	for digest := range want.Bundles {
		if got.Bundles[digest] == nil {
			t.Errorf("bundle %s is another one when it is rendered apart", digest)
		}
	}
}

// doubling writes the text of an annotation twice into it.
const doubling = `- source: {kind: Service, fieldPath: "metadata.annotations.x"}
  targets:
  - select: {kind: Service}
    fieldPaths: ["metadata.annotations.x"]
    options: {delimiter: "|", index: -1}
`
