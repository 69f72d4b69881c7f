package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

const helmVersionMap = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\ndata:\n"

func TestChartsSeeTheHelmVersionOfOlderSites(t *testing.T) {
	files := chartRepo("", helmVersionMap+"  a: helm-{{ .Capabilities.HelmVersion.Version }}")
	expectText(t, "version", outcome(t, &render.Renderer{}, files, render.Index{}), `"helm-v4.2"`)
}

func TestDurationFunctionsAreKeptFromOlderSites(t *testing.T) {
	const (
		atSite = `  b: "{{ lookup "v1" "Secret" "n" "s" | len }}"` + "\n"
		held   = "the app needs capability level 14"
		values = `{durationSeconds: 5, text: '{{ durationSeconds "1m" }}'}`
	)
	for name, row := range map[string]struct{ data, want string }{
		"a call":                  {atSite + `  a: "{{ durationSeconds "1m" }}"`, held},
		"a pipeline":              {atSite + `  a: "{{ "1m"|mustToDuration }}"`, held},
		"a branch that is unused": {atSite + `  a: "{{ if false }}{{ durationDays 1 }}{{ end }}"`, held},
		"tpl of a value":          {atSite + `  a: "{{ tpl .Values.text . }}"`, held},
		"tpl of a file":           {atSite + `  a: "{{ tpl (.Files.Get "text") . }}"`, held},
		"rendered at the hub":     {`  a: "{{ durationSeconds "1m" }}"`, "!" + held},
		"only the word": {
			atSite + `  durationSeconds: "{{ $durationDays := .Values.durationSeconds }}{{ $durationDays }}` +
				`{{/* durationHours */}}{{ index .Values "durationSeconds" }}"`, "!" + held,
		},
	} {
		files := chartRepo("", helmVersionMap+row.data,
			"web/chart/values.yaml", values, "web/chart/text", "{{ durationWeeks 1 }}")
		old := []render.Site{{Name: "oslo", Capability: new(wire.CapabilitySearch)}}
		expectText(t, name, outcomeOf(files, old, render.Index{}), row.want, "!refused")
		current := []render.Site{{Name: "oslo", Capability: new(wire.Capability)}}
		expectText(t, name, outcomeOf(files, current, render.Index{}), "!"+held, "!refused")
	}
}
