package render_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

// needsLifecycle is an app.yaml that sites of level 0 would misapply.
const needsLifecycle = "namespace: shop\nnamespaceLabels: {team: tills}\n"

func TestAppsAreHeldBackFromOldSites(t *testing.T) {
	settings := func(name string) string { return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name + "}\n" }
	version := "apiVersion: atoll.dev/v1\nkind: ClusterVersion\nmetadata: {name: atoll}\n" +
		"spec: {version: v2, programs: {amd64: {sha256: " + strings.Repeat("a", 64) + "}}}\n"
	with := func(upgradeApp string) []string {
		return []string{
			"a/app.yaml", "dependsOn: [b]", "a/m.yaml", settings("a"), "b/app.yaml", "dependsOn: [c]", "b/m.yaml", settings("b"),
			"c/app.yaml", needsLifecycle, "c/m.yaml", settings("c"), "upgrade/app.yaml", upgradeApp, "upgrade/m.yaml", version,
		}
	}
	sites := []render.Site{{Name: "current", Capability: new(wire.Capability)}, {Name: "old", Capability: new(0)}, {Name: "unknown"}}
	r := mustRender(t, repoOf(with("")...), sites, render.Index{})
	var held []string
	for _, s := range sites {
		for _, a := range r.Sites[s.Name] {
			if strings.HasPrefix(a.Unfit, "the site needs an upgrade") {
				held = append(held, s.Name+"/"+a.App)
			}
		}
	}
	if got := fmt.Sprint(held); got != "[old/a old/b old/c]" {
		t.Errorf("held back: %s", got)
	}
	expectText(t, "plan", r.Plan.String(), "warning: app c stays as it is on 1 site (old): the site needs an upgrade")

	for app, want := range map[string]string{needsLifecycle: "move the ClusterVersion", "dependsOn: [a]": "it depends on c"} {
		expectText(t, want, outcomeOf(repoOf(with(app)...), sites, render.Index{}), "refused", "cannot reach the sites", want)
		expectText(t, want+", no old site", outcomeOf(repoOf(with(app)...), sites[:1], render.Index{}), "!refused")
	}
}

func TestAMigrationWaitsForTheUpgrade(t *testing.T) {
	files := repoOf("move/app.yaml", "{}", "move/m.yaml", "apiVersion: atoll.dev/v1\nkind: VolumeMigration\nmetadata: {name: atoll}\nspec: {orderedAt: '2027-01-10T02:00:00Z'}\n")
	sites := []render.Site{{Name: "current", Capability: new(wire.Capability)}, {Name: "old", Capability: new(wire.CapabilityQuickChecks)}}
	expectText(t, "plan", mustRender(t, files, sites, render.Index{}).Plan.String(), "app move stays as it is on 1 site (old): the site needs an upgrade")
}
