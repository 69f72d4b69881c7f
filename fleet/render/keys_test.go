package render_test

import (
	"context"
	"encoding/json"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/internal/slowtest"
)

const (
	lanesPatch = `{apiVersion: v1, kind: ConfigMap, metadata: {name: till}, data: {lanes: "8"}}`
	inProd     = "overlays:\n- name: prod\n  sites: env=prod\n  "
	eightLanes = `"lanes":"8"`
	twoLanes   = `"lanes":"2"`
)

// keyCases have each key of app.yaml. only names the sources that take the key; the others must refuse it.
var keyCases = []struct{ app, want, only string }{
	{app: "name: pos", want: `"app":"pos"`},
	{app: "description: The till", want: twoLanes},
	{app: "namespace: shop", want: `"name":"till","namespace":"shop"`},
	{app: "namespaceLabels: {tier: front}", want: `"labels":{"tier":"front"}`},
	{app: "targets: [{sites: env=test}]", want: "!" + twoLanes},
	{app: "targets: [{sites: env=test}, {group: live}]", want: twoLanes},
	{app: "targets: [{cohort: early}]", want: twoLanes},
	{app: "require: env=test", want: "!" + twoLanes},
	{app: "release: front", want: `"release":"front"`, only: "helm"},
	{app: "values: {lanes: 8}", want: eightLanes, only: "helm"},
	{app: "valuesFiles: [../more/values.yaml]", want: eightLanes, only: "helm"},
	{app: "apiVersions: [shop.example/v1]\n" + patchOf("/apiVersion", "shop.example/v1"), want: `"shop.example/v1"`},
	{app: "patches: [{patch: '" + lanesPatch + "'}]", want: eightLanes},
	{app: "patches: [{path: patch.yaml}]", want: eightLanes},
	{app: "patches: [{patch: {kind: ConfigMap, metadata: {name: till}, $patch: delete}}]", want: "!" + twoLanes},
	{app: "variables: {shop: {type: string, default: Oslo}}\n" + patchOf("/data/a", "'${shop}'"), want: `"a":"Oslo"`},
	{app: "substitute: auto\n" + patchOf("/data/a", "'${site}'"), want: `"a":"s"`},
	{app: "substitute: variables\n" + patchOf("/data/a", "'${site}'"), want: `"a":"s"`},
	{app: "substitute: off\n" + patchOf("/data/a", "'${site}'"), want: `"a":"${site}"`},
	{app: "images: [registry.example/db:1]\nrepin: 2", want: "registry.example/db:1"},
	{app: "allow: {schema: [ConfigMap/till]}\n" + patchOf("/odd", "1"), want: `"odd":1`},
	{app: "dependsOn: [db]", want: `"dependsOn":["db"]`},
	{app: "runHooks: true\n" + patchOf("/metadata/annotations", "{argocd.argoproj.io/hook: PreDelete}"), want: `"events":["pre-delete"]`},
	{app: "todo: []", want: twoLanes},
	{app: "restartOnConfigChange: false", want: `"keepPods":true`},
	{app: "health: [{name: up, cel: {apiVersion: v1, kind: ConfigMap, name: till, healthy: 'true'}}]", want: `"name":"up"`},
	{app: "guards: {keepOnRemoval: true}", want: `"keepOnRemoval":true`},
	{app: "strategy: {rollback: hold}", want: `"hold":true`},
	{app: inProd + "patches: [{patch: '" + lanesPatch + "'}]", want: eightLanes},
	{app: "overlays: [{name: o, group: live, patches: [{path: patch.yaml}]}]", want: eightLanes},
	{app: "overlays: [{name: o, cohort: early, patches: [{path: patch.yaml}]}]", want: eightLanes},
	{app: "overlays: [{name: o, sites: env=test, patches: [{path: patch.yaml}]}]", want: twoLanes},
	{app: inProd + "path: ../more/ENGINE", want: eightLanes, only: "raw|kustomize"},
	{app: inProd + "path: ../more/ENGINE\n- name: then\n  group: live\n  " + patchOf("/data/a", "b"),
		want: `"a":"b",` + eightLanes, only: "raw|kustomize"},
	{app: inProd + "values: {lanes: 8}", want: eightLanes, only: "helm"},
	{app: inProd + "valuesFiles: [../more/values.yaml]", want: eightLanes, only: "helm"},
	{app: inProd + "chart: {version: ^2}", want: `"version":"2.0.0"`, only: "chart"},
	{app: "overlays: [{name: o, sites: env=test, chart: {version: ^2}}]", want: `"version":"1.0.0"`, only: "chart"},
	{app: inProd + "chart: {version: ^2}\n- {name: last, group: live, chart: {version: ^1}}",
		want: `"version":"1.0.0"`, only: "chart"},
}

func patchOf(path, value string) string {
	return "patches: [{target: {kind: ConfigMap}, patch: [{op: add, path: " + path + ", value: " + value + "}]}]"
}

func TestEachKeyWithEachEngine(t *testing.T) {
	slowtest.Skip(t)
	template := mapWith("till", `lanes: "{{ .Values.lanes | default 2 }}", release: "{{ .Release.Name }}", version: "{{ .Chart.Version }}"`)
	origin := remotetest.New(t, "")
	for _, version := range []string{"1.0.0", "2.0.0"} {
		origin.Publish("till", version, remotetest.Package(t, "till", version, map[string]string{"templates/map.yaml": template}))
	}
	archive := "engine: ENGINE\narchive: {url: 'https://ORIGIN/a.tgz', checksum: '" + remotetest.Digest(nil) + "'}"
	for engine, content := range map[string]map[string]string{
		"raw":       {"map.yaml": mapWith("till", `lanes: "2"`)},
		"kustomize": {"map.yaml": mapWith("till", `lanes: "2"`), "kustomization.yaml": "resources: [map.yaml]"},
		"helm":      {"templates/map.yaml": template, "Chart.yaml": "{apiVersion: v2, name: till, version: 1.0.0}"},
	} {
		sources := map[string]string{"beside": "", "path": "path: ../src", "archive": archive}
		if engine == "helm" {
			sources["chart"] = "chart: {repository: 'https://ORIGIN/charts', name: till, version: 1.0.0}"
		}
		for source, head := range sources {
			for _, c := range keyCases {
				t.Run(engine+"/"+source+"/"+c.app, func(t *testing.T) {
					files, dir := keyFleet(strings.ReplaceAll(head+"\n"+c.app, "ENGINE", engine)), "src/"
					if source == "beside" {
						dir = "a/"
					}
					for name, text := range content {
						files[dir+name] = text
					}
					if got := newReferring(t, origin, files).delivered(); regexp.MustCompile(c.only).MatchString(engine + source) {
						expect(t, got, "!refused", c.want)
					} else {
						expect(t, got, "refused: a/app.yaml:", "try: ", "!no such key")
					}
				})
			}
		}
	}
}

func keyFleet(app string) map[string]string {
	files := map[string]string{
		"fleet.yaml": "fleet: 1\ngroups: {live: {sites: env=prod}}", "sites/s.yaml": "site: s\nlabels: {env: prod}",
		"a/app.yaml": app, "db/app.yaml": "", "db/map.yaml": mapWith("db", ""),
		"more/values.yaml": "lanes: 8", "more/helm/README": "",
		"more/raw/map.yaml":       mapWith("till, namespace: default", `lanes: "8"`),
		"more/kustomize/map.yaml": lanesPatch, "more/kustomize/kustomization.yaml": "resources: [map.yaml]",
	}
	if strings.Contains(app, "patch.yaml") {
		files["a/patch.yaml"] = lanesPatch
	}
	return files
}

// delivered locks the repository, and returns the objects and the bundles of site s, or the findings.
func (r *referring) delivered() string {
	renderer := r.renderer()
	renderer.Archives = func(context.Context, string, string) (fs.FS, error) { return fs.Sub(r.files, "src") }
	renderer.Cohorts = func(string, map[string]string) []string { return []string{"early"} }
	if locked, findings := renderer.Lock(r.t.Context(), r.files, false); len(findings) == 0 {
		r.write(map[string]string{render.LockFile: string(locked.Content)})
	}
	_, result, findings := renderer.Check(r.t.Context(), r.files, nil, render.Index{})
	if len(findings) > 0 {
		return "refused: " + findings.Error()
	}
	views, err := result.Views("s", "")
	if err != nil {
		r.t.Fatal(err)
	}
	text, err := json.Marshal(views)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, v := range views {
		text = append(text, result.Bundles[v.Digest]...)
	}
	return string(text)
}

func TestEachDocumentedKeyHasACase(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/repository.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "\n## app.yaml")
	table, _, _ = strings.Cut(table, "\n#")
	cells := regexp.MustCompile("(?m)^\\| `[^|]+").FindAllString(table, -1)
	if len(cells) == 0 {
		t.Fatal("the reference has no table of app.yaml")
	}
	tested := []string{"engine", "path", "archive", "chart"} // as the sources
	for _, c := range keyCases {
		tested = append(tested, regexp.MustCompile(`(?m)^\w+`).FindAllString(c.app, -1)...)
	}
	for _, key := range regexp.MustCompile(`\w+`).FindAllString(strings.Join(cells, " "), -1) {
		if !slices.Contains(tested, key) {
			t.Errorf("keyCases lacks %s", key)
		}
	}
}

func TestEachEngineDropsTheNamespaceOfAClusterObject(t *testing.T) {
	const role = "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: till, namespace: shop}"
	r, want := &render.Renderer{}, `"metadata":{"name":"till"}`
	expect(t, outcome(t, r, rawRepo("", role), render.Index{}), want, "warning: web/raw/m.yaml:3")
	expect(t, outcome(t, r, rawRepo("", role, "web/raw/kustomization.yaml", "resources: [m.yaml]"), render.Index{}), want)
	expect(t, outcome(t, r, chartRepo("", role), render.Index{}), want)
}
