package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

func TestRequire(t *testing.T) {
	const manifest = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
	const aimed = "require: region=eu\ntargets: [{sites: format=large}]"
	sites := []render.Site{
		{Name: "austin", Labels: map[string]string{"region": "us", "format": "large"}},
		{Name: "bare"},
		{Name: "oslo", Labels: map[string]string{"region": "eu", "format": "large"}},
	}
	for _, row := range []struct {
		name, app, declared string
		newly               bool
		want                string
	}{
		{"no targets", "require: region=eu", "", true, "!warning"},
		{"targets inside", "require: region in (eu,uk)\ntargets: [{sites: 'format=large,region=eu'}]", "", true, "!warning"},
		{"aimed outside", aimed, "", true, "refused: a/app.yaml:1: require: app a requires region=eu, and its targets select 1 site outside that (austin); austin has region=us"},
		{"a site that came later", aimed, "", false, "warning: a/app.yaml:1: require: app a requires region=eu, and is withheld from 1 site"},
		{"a declared site", aimed, "site: bare\nlabels: {format: large}", false, "its targets select 1 site outside that (bare); bare has no label region"},
		{"empty", "require:", "", true, "refused: a/app.yaml:1: require: must be one label selector"},
		{"empty text", "require: ''", "", true, "must be one label selector"},
		{"a mapping", "require: {region: eu}", "", true, "must be one label selector"},
		{"no selector", "require: region is eu", "", true, "is no selector of labels"},
	} {
		files := repoOf("a/app.yaml", row.app, "a/m.yaml", manifest, "sites/s.yaml", row.declared)
		if row.declared == "" {
			delete(files, "sites/s.yaml")
		}
		renderer := render.Renderer{NewlyOutside: func(string, string, map[string]string) bool { return row.newly }}
		_, result, findings := renderer.Check(t.Context(), files, sites, render.Index{})
		if len(findings) > 0 {
			expectText(t, row.name, "refused: "+findings.Error(), row.want)
			if row.want == "!warning" {
				t.Errorf("%s: refused: %v", row.name, findings)
			}
			continue
		}
		expectText(t, row.name, result.Plan.String(), row.want)
		if len(result.Sites["oslo"]) != 1 || len(result.Sites["austin"])+len(result.Sites["bare"]) > 0 {
			t.Errorf("%s: the app is at %v", row.name, result.Sites)
		}
	}
}
