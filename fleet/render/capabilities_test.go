package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

// The values for 1.36 are those that released hubs render. A newer Kubernetes in the binary must not change them.
func TestCapabilitiesFollowOnlyTheRepository(t *testing.T) {
	const plain = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\n"
	const template = plain + `data: {a: "{{ with .Capabilities }}{{ .KubeVersion.Version }} ` +
		`{{ .APIVersions.Has "storagemigration.k8s.io/v1" }} {{ .HelmVersion.KubeClientVersion }}{{ end }}"}`
	for key, want := range map[string][]string{
		"":                   {"v1.36.0 false v1.37", "kubernetes: is not set", "app web"},
		"kubernetes: '1.36'": {"v1.36.0 false v1.37", "!warning"},
		"kubernetes: '1.37'": {"v1.37.0 true v1.37", "!warning"},
		"kubernetes: '1.99'": {"is newer than the APIs"},
	} {
		files := chartRepo("", template, "fleet.yaml", "fleet: 1\n"+key)
		expectText(t, key, outcome(t, &render.Renderer{}, files, render.Index{}), want...)
	}
	sites := []render.Site{{Name: "oslo", Kubernetes: "v1.36.3"}}
	early := chartRepo("", template, "fleet.yaml", "fleet: 1\nkubernetes: '1.37'")
	expectText(t, "raised too early", outcomeOf(early, sites, render.Index{}), "is newer than a site's 1.36")
	expectText(t, "no chart asks", outcomeOf(chartRepo("", plain), sites, render.Index{}), "!warning", "!refused")
}
