package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func TestTelemetryInThePlan(t *testing.T) {
	for name, row := range map[string]struct {
		telemetry string
		level     int
		want      string
	}{
		"the defaults":      {"{}", wire.Capability, "!refused"},
		"an old site":       {"{}", wire.CapabilityVolumes, "the app needs capability level 5"},
		"a value too small": {"{intervalSeconds: 0}", wire.Capability, "intervalSeconds"},
		"a misspelt field":  {"{bytesPerDy: 1000000}", wire.Capability, "bytesPerDy"},
		"audit":             {"{audit: true}", wire.Capability, "!refused"},
		"audit at 0.4":      {"{audit: true}", wire.CapabilityVerdict, "the app needs capability level 13"},
		"audit as a word":   {"{audit: all}", wire.Capability, "audit"},
		"a unit":            {"{spoolBytes: 64Mi}", wire.Capability, "spoolBytes"},
	} {
		manifest := "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {telemetry: " + row.telemetry + "}\n"
		sites := []render.Site{{Name: "s", Capability: &row.level}}
		expectText(t, name, outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", manifest), sites, render.Index{}), row.want)
	}
}
