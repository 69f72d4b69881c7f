package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func TestVirtualIPInThePlan(t *testing.T) {
	for name, row := range map[string]struct {
		address string
		level   int
		want    string
	}{
		"an address":   {"192.0.2.9", wire.Capability, "!address"},
		"none":         {"", wire.Capability, "!address"},
		"an old site":  {"192.0.2.9", wire.CapabilityCarry, "the app needs capability level 8"},
		"a wrong text": {"192.0.2", wire.Capability, "is not an IPv4 address"},
	} {
		files := repoOf("a/app.yaml", "variables: {vip: {type: string, default: ''}}\n",
			"a/m.yaml", "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec:\n  virtualIP: ${vip}\n")
		sites := []render.Site{{Name: "s", Capability: &row.level, Variables: map[string]any{"vip": row.address}}}
		expectText(t, name, outcomeOf(files, sites, render.Index{}), row.want)
	}
}
