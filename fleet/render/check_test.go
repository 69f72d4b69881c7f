package render_test

import (
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

// A mistake in a file of the convention hides none in a manifest, and nothing is said that only follows from it.
func TestTwoMistakesAreTwoFindings(t *testing.T) {
	const manifest = "apps/pos/base/deployment.yaml"
	for _, row := range []struct {
		name, file, from, to string
		more                 []string
	}{
		{"an app that others depend on", "apps/base/app.yaml", "guards:", "gards:", nil},
		{"one that is no YAML", "apps/base/app.yaml", "guards:", "  guards: [", nil},
		{"one that may define a kind", "apps/base/app.yaml", "guards:", "gards:", []string{"apps/ledger/till.yaml", "apiVersion: shop.example/v1\nkind: Till\nmetadata: {name: a}\n"}},
		{"variables that sites give", "apps/signage/app.yaml", "variables:", "varaibles:", nil},
		{"a site", "sites/north.yaml", "variables:", "varaibles:", nil},
		{"a group", "fleet.yaml", "variables:\n      currency", "varaibles:\n      currency", nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			files := edit(t, edit(t, copyOf(t, row.more...), row.file, row.from, row.to), manifest, "replicas:", "replicsa:")
			_, _, findings := new(render.Renderer).Check(t.Context(), files, nil, render.Index{})
			var in []string
			for _, f := range findings {
				in = append(in, f.File)
			}
			if len(in) != 2 || !slices.Contains(in, row.file) || !slices.Contains(in, manifest) {
				t.Error(findings)
			}
		})
	}
}
