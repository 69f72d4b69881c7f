package render_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

func TestAdoptedSitesGetOnlyWhatTheyCanRun(t *testing.T) {
	config := func(name string) string { return "{apiVersion: v1, kind: ConfigMap, metadata: {name: " + name + "}}\n" }
	version := "apiVersion: atoll.dev/v1\nkind: ClusterVersion\nmetadata: {name: atoll}\n" +
		"spec: {version: v2, programs: {amd64: {sha256: " + strings.Repeat("a", 64) + "}}}\n"
	claim := "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, " +
		"spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}\n"
	r := mustRender(t, repoOf(
		"upgrade/app.yaml", "", "upgrade/m.yaml", version,
		"db/app.yaml", "", "db/m.yaml", claim,
		"reports/app.yaml", "dependsOn: [db]", "reports/m.yaml", config("reports"),
		"till/app.yaml", "dependsOn: [upgrade]", "till/m.yaml", config("till"),
		"mixed/app.yaml", "", "mixed/m.yaml", config("mixed")+"---\n{apiVersion: atoll.dev/v1, kind: SiteSettings, metadata: {name: atoll}, spec: {}}\n",
	), []render.Site{{Name: "k3s", Adopted: true}, {Name: "own"}}, render.Index{})
	for site, want := range map[string]string{
		"k3s": "map[db:held mixed:held reports:held till:runs]",
		"own": "map[db:runs mixed:runs reports:runs till:runs upgrade:runs]",
	} {
		apps := map[string]string{}
		for _, a := range r.Sites[site] {
			if apps[a.App] = "runs"; a.Unfit != "" {
				apps[a.App] = "held"
			}
		}
		if got := fmt.Sprint(apps); got != want {
			t.Errorf("%s: %s", site, got)
		}
	}
	expectText(t, "plan", r.Plan.String(), "app db stays as it is on 1 site (k3s): the site is an adopted cluster", "an app of its own")
}
