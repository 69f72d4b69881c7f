package render_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Apps with equal declarations are resolved once for each site. That must hide neither an app's own value or limit,
// nor a finding.
func TestAppsWithEqualDeclarations(t *testing.T) {
	const plain = "variables:\n  lanes: {type: int, required: true}\n"
	for _, row := range []struct{ name, second, values, want string }{
		{"share a value", plain, "{lanes: 3}", "a=3 b=3 "},
		{"unless one has its own", plain, "{lanes: 3, b.lanes: 5}", "a=3 b=5 "},
		{"also if that is the first", plain, "{lanes: 3, a.lanes: 5}", "a=5 b=3 "},
		{"a missing value names each", plain, "{}", "which apps a and b require"},
		{"a limit counts", "variables:\n  lanes: {type: int, required: true, max: 2}\n", "{lanes: 3}", "lanes of app b"},
	} {
		t.Run(row.name, func(t *testing.T) {
			const object = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\ndata: {lanes: \"${lanes} lanes\"}\n"
			fleet, findings := repo.Load(fstest.MapFS{
				"fleet.yaml":   {Data: []byte("fleet: 1\nnamespace: default\n")},
				"sites/s.yaml": {Data: []byte("site: s\nvariables: " + row.values)},
				"a/app.yaml":   {Data: []byte(plain)},
				"a/map.yaml":   {Data: fmt.Appendf(nil, object, "a")},
				"b/app.yaml":   {Data: []byte(row.second)},
				"b/map.yaml":   {Data: fmt.Appendf(nil, object, "b")},
			})
			if err := findings.Err(); err != nil {
				t.Fatal(err)
			}
			result, findings := render.Render(t.Context(), fleet, nil, render.Index{})
			got := fmt.Sprint(findings.Err())
			if result != nil {
				for _, a := range result.Sites["s"] {
					got += fmt.Sprintf("%s=%v ", a.App, a.Variables["lanes"])
				}
			}
			if !strings.Contains(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}
