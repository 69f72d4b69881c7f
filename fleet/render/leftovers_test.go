package render_test

import (
	"maps"
	"path"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
)

const (
	tillChart    = "{apiVersion: v2, name: till, version: 1.0.0}"
	releaseHead  = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: till}\nspec:\n  "
	fromCharts   = "chart: {spec: {chart: till, version: 1.x, sourceRef: {kind: HelmRepository, name: shop}}}\n  "
	fluxSource   = "apiVersion: source.toolkit.fluxcd.io/v1\nmetadata: {name: shop}\n"
	chartsSource = fluxSource + "kind: HelmRepository\nspec: {url: 'https://ORIGIN/charts'}"
	forProd      = "\ntargetCustomizations:\n- clusterSelector: {matchLabels: {env: prod}}\n  "
)

// paste does what the plan says: it saves the printed app.yaml as printed, and deletes the files that are named.
func (r *referring) paste() {
	r.t.Helper()
	plan := outcome(r.t, r.renderer(), r.files, render.Index{})
	m := regexp.MustCompile(`try: .* (\S+/app\.yaml)(.*)((?:\n    .*)+)`).FindStringSubmatch(plan)
	if m == nil {
		r.t.Fatalf("no app.yaml in\n%s", plan)
	}
	r.t.Log(plan)
	expect(r.t, plan, "!has no kind", "!is missing")
	r.write(map[string]string{m[1]: m[3] + "\n"})
	_, obsolete, _ := strings.Cut(m[2], "directory delete ")
	for name := range strings.FieldsSeq(strings.ReplaceAll(obsolete, ",", "")) {
		r.remove(path.Join(path.Dir(m[1]), name))
	}
	if strings.HasSuffix(m[2], "delete the object") {
		r.remove("a")
	}
}

func (r *referring) remove(name string) {
	maps.DeleteFunc(r.files, func(file string, _ *fstest.MapFile) bool { return strings.HasPrefix(file+"/", name+"/") })
}

func TestThePrintedEquivalentWorks(t *testing.T) {
	type files = map[string]string
	origin := remotetest.New(t, "")
	for _, version := range []string{"1.0.0", "2.0.0"} {
		chart := remotetest.Package(t, "till", version, files{"templates/name.yaml": mapWith("'of-{{ .Release.Name }}'", "")})
		origin.Publish("till", version, chart)
		origin.Push("till", version, chart)
	}
	for name, c := range map[string]struct {
		files files
		want  map[string]string // parts of what a site gets, by its labels
	}{
		"HelmRelease with a source elsewhere": {files{
			"sources/shop.yaml": chartsSource, "a/app.yaml": "targets: [{sites: env}]",
			"a/r.yaml": releaseHead + fromCharts + "targetNamespace: shop\n  values: {note: x}\n  postRenderers: [{kustomize: {patches: [{patch: '" + lanesPatch + "'}]}}]",
		}, files{"env: prod": `"1.0.0x" "of-shop-till","namespace":"shop" ` + eightLanes, "": "!till"}},
		"HelmRelease from a registry, with valuesFrom": {files{
			"a/s.yaml": fluxSource + "kind: OCIRepository\nspec: {url: 'oci://ORIGIN/team/till', ref: {tag: 1.0.0}}",
			"a/r.yaml": releaseHead + "chartRef: {kind: OCIRepository, name: shop}\n  valuesFrom: [{kind: ConfigMap, name: v}]",
			"a/v.yaml": mapWith("v", "values.yaml: 'note: x'"),
		}, files{"": `"1.0.0x" "of-till"`}},
		"HelmRelease by environment": {files{
			"a/app.yaml":  "path: ../base\noverlays: [{name: prod, sites: env=prod, path: ../prod}]",
			"base/r.yaml": releaseHead + fromCharts + "values: {note: x}", "base/s.yaml": chartsSource,
			"base/kustomization.yaml": "resources: [r.yaml, s.yaml]",
			"prod/kustomization.yaml": "resources: [../base]\npatches: [{path: p.yaml}]",
			"prod/p.yaml":             releaseHead + "chart: {spec: {version: 2.x}}\n  values: null",
		}, files{"env: prod": `"2.0.0"`, "": `"1.0.0x"`}},
		"Kustomization": {files{
			"a/app.yaml": "path: ../old/cluster", "old/till/m.yaml": mapWith("till", "shop: '${shop}'"),
			"old/cluster/k.yaml": "{apiVersion: kustomize.toolkit.fluxcd.io/v1, kind: Kustomization, metadata: {name: till}, spec: {path: ./till, " +
				"sourceRef: {kind: GitRepository, name: flux-system}, postBuild: {substitute: {shop: Oslo}}, patches: [{patch: '" + lanesPatch + "'}]}}",
		}, files{"": `"shop":"Oslo" ` + eightLanes}},
		"bundle with a chart, where the first match and values files win": {files{
			"a/Chart.yaml": tillChart, "a/templates/m.yaml": remotetest.Template, "a/v.yaml": "note: file",
			"a/fleet.yaml": "defaultNamespace: shop\nhelm: {values: {note: yes}}" + forProd + "helm: {valuesFiles: [v.yaml], values: {note: x}}\n" +
				"- {clusterSelector: {matchLabels: {size: large}}, helm: {values: {note: '-${ .ClusterName }'}}}\n- {clusterName: lab, doNotDeploy: true}",
		}, files{"": `"1.0.0true" "shop"`, "env: prod, size: large": `"1.0.0file"`, "size: large": `"1.0.0-s"`, "cluster: lab": "!till"}},
		"bundle with a remote chart and kustomize": {files{
			"a/fleet.yaml":           "helm: {repo: 'https://ORIGIN/charts', chart: till}\nkustomize: {dir: k}" + forProd + "helm: {version: 1.0.0}\n  kustomize: {dir: none}",
			"a/k/kustomization.yaml": "patchesStrategicMerge: [p.yaml]", "a/k/p.yaml": lanesPatch,
		}, files{"": `"2.0.0" ` + eightLanes, "env: prod": `"1.0.0" !lanes`}},
		"bundle with kustomizations, and no app.yaml": {files{
			"a/m.yaml": mapWith("other", ""), "b/fleet.yml": "namespace: shop" + forProd + "kustomize: {dir: prod}",
			"b/prod/kustomization.yaml": "resources: [m.yaml]", "b/prod/m.yaml": lanesPatch,
		}, files{"env: prod": eightLanes, "": "!lanes"}},
		"bundle with raw overlays": {files{
			"a/fleet.yaml": "namespace: shop" + forProd + "yaml: {overlays: [one, two]}",
			"a/m.yaml":     mapWith("till", `lanes: "2"`), "a/debug.yaml": mapWith("debug", ""),
			"a/overlays/one/m_patch.yaml": `data: {lanes: "8"}`, "a/overlays/one/debug.yaml": "", "a/overlays/one/x.yaml": mapWith("extra", ""),
			"a/overlays/two/x_patch.yaml": "[{op: add, path: /data, value: {a: b}}]", "a/overlays/unused/u.yaml": mapWith("unused", ""),
		}, files{"env: prod": eightLanes + ` extra "a":"b" !debug !unused`, "": twoLanes + " debug !extra !unused"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReferring(t, origin, c.files)
			r.paste()
			for labels, want := range c.want {
				r.write(files{"sites/s.yaml": "site: s\nlabels: {" + labels + "}"})
				expect(t, r.delivered(), strings.Fields("!refused "+want)...)
			}
		})
	}
}

func TestLeftoversAreNamed(t *testing.T) {
	release, till := releaseHead+fromCharts, mapWith("till", "")
	syncOf := func(dir string) string {
		return "{apiVersion: kustomize.toolkit.fluxcd.io/v1, kind: Kustomization, metadata: {name: till}, spec: {path: " + dir +
			", sourceRef: {kind: GitRepository, name: flux-system}}}"
	}
	for name, c := range map[string]struct {
		files fstest.MapFS
		want  []string
	}{
		"untranslated keys": {rawRepo("", release+"install: {crds: Skip}"), []string{"TODO: install.crds", "TODO: replace URL", "!apiVersions"}},
		"secrets": {rawRepo("", release+"values: {db: {password: hunter2, url: 'pg://u:hunter2@db', existingSecret: db}, env: [{name: API_TOKEN, value: hunter2}]}"),
			[]string{"!hunter2", "TODO: values.db.password", "existingSecret: db"}},
		"a kind of the chart": {rawRepo("", release+"\n---\n{apiVersion: shop.example/v1, kind: Printer, metadata: {name: p}}"),
			[]string{"refused", "!apiVersions"}},
		"plain directories by cluster": {rawRepo("overlays: [{name: prod, sites: env=prod, path: prod}]", syncOf("test"),
			"web/prod/k.yaml", syncOf("live"), "test/m.yaml", till, "live/m.yaml", till), []string{"path: ../live", "TODO: the path of overlay prod"}},
		"vouched for":  {rawRepo("apiVersions: [helm.toolkit.fluxcd.io/v2]", release), []string{"accepted", "only at sites that run Flux"}},
		"GitRepo":      {rawRepo("", "{apiVersion: fleet.cattle.io/v1alpha1, kind: GitRepo, metadata: {name: g}}"), []string{"refused", "spec.paths"}},
		"not YAML":     {chartRepo("", till, "web/fleet.yaml", "helm:\n\tchart: x"), []string{"warning: web/fleet.yaml:2", "Rancher Fleet"}},
		"at the root":  {repoOf("fleet.yaml", "defaultNamespace: shop"), []string{"Rancher Fleet", "!no such key"}},
		"in a chart":   {chartRepo("", till, "web/fleet.yaml", "namespace: shop"), []string{"accepted", "warning: web/fleet.yaml", `"namespace":"default"`}},
		"only by name": {chartRepo("valuesFiles: [fleet.yaml]", till, "web/fleet.yaml", "namespace: shop", "x/fleet.yaml", till), []string{"accepted", "!warning"}},
		"wrong types": {rawRepo("", releaseHead+"{chart: [1], values: 2, chartRef: {kind: [1]}, postRenderers: [3]}",
			"web/raw/fleet.yaml", "helm: [1]\ntargetCustomizations: [1, {clusterSelector: {a: b}}]"), []string{"TODO: values", "no valid selector"}},
	} {
		t.Run(name, func(t *testing.T) { expect(t, outcome(t, &render.Renderer{}, c.files, render.Index{}), c.want...) })
	}
}
