package render_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func TestAnUpgradeWaitsForEachTeamsLAN(t *testing.T) {
	const named = "teams.pos: the team's pods lose the LAN"
	with := func(keys, version string) fstest.MapFS {
		files := fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1\nteams: {pos: {namespaces: [pos]" + keys + "}}\n")}}
		if version != "" {
			files["upgrade/app.yaml"] = &fstest.MapFile{}
			files["upgrade/m.yaml"] = &fstest.MapFile{Data: fmt.Appendf(nil, "{apiVersion: atoll.dev/v1, kind: ClusterVersion, metadata: {name: atoll}, "+
				"spec: {version: %s, programs: {amd64: {sha256: %s}}}}", version, strings.Repeat("a", 64))}
		}
		return files
	}
	old := render.Site{Name: "oslo", Capability: new(wire.OldestCapability)}
	for name, row := range map[string]struct {
		keys, from, to string
		site           render.Site
		want           []string
	}{
		"unchanged":             {"", "", "", old, []string{named, "1 site is upgraded", "!refused: "}},
		"the upgrade":           {"", "v0.6.0", "v0.7.0", old, []string{named, "refused: "}},
		"the first upgrade":     {"", "", "v0.7.0-dev.1.gabc", old, []string{named, "refused: "}},
		"an upgrade to 0.6":     {"", "v0.5.0", "v0.6.1", old, []string{named, "!refused: "}},
		"an upgrade under way":  {"", "v0.7.0", "v0.7.0", old, []string{named, "!refused: "}},
		"a team that needs all": {", lan: [any]", "v0.6.0", "v0.7.0", old, []string{"!" + named, "!refused: "}},
		"one that needs none":   {", lan: []", "v0.6.0", "v0.7.0", old, []string{"!" + named, "!refused: "}},
		"a team elsewhere":      {", sites: a=b", "v0.6.0", "v0.7.0", old, []string{"!" + named, "!refused: "}},
		"an upgraded site":      {"", "v0.7.0", "v0.7.1", render.Site{Name: "oslo"}, []string{"!" + named, "!refused: "}},
		"an adopted cluster":    {"", "", "", render.Site{Name: "oslo", Capability: old.Capability, Adopted: true}, []string{"!" + named}},
		"a name":                {", lan: [printer.shop]", "", "", old, []string{"refused: ", "not an IPv4 address", "any:9100"}},
	} {
		sites := []render.Site{row.site}
		expectText(t, name, outcomeOf(with(row.keys, row.to), sites, released(t, with("", row.from), sites)), row.want...)
	}
}

func TestRouteToPodsFrom(t *testing.T) {
	for entries, want := range map[string]string{`192.0.2.0/24, ""`: "needs capability level 15", "192.0.2.7/24": "neither the address"} {
		files := repoOf("a/app.yaml", "{}\n", "a/m.yaml", "{apiVersion: atoll.dev/v1, kind: SiteSettings, metadata: {name: atoll}, spec: {routeToPodsFrom: ["+entries+"]}}")
		expectText(t, entries, outcomeOf(files, []render.Site{{Name: "s", Capability: new(wire.OldestCapability)}}, render.Index{}), want)
	}
}
