package render_test

import (
	"encoding/base64"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/archive"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
)

const ownRepository = "repoURL: 'https://git.example.com/shops.git'"

func fluxSync(name, spec string) string {
	return "---\napiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nmetadata: {name: " + name + ", namespace: flux-system}\n" +
		"spec: {prune: true, sourceRef: {kind: GitRepository, name: flux-system}, " + spec + "}\n"
}

func argoObject(kind, name, spec string) string {
	return "---\napiVersion: argoproj.io/v1alpha1\nkind: " + kind + "\nmetadata: {name: " + name + "}\nspec: {" + spec + "}\n"
}

func argoApp(name, source string) string {
	return argoObject("Application", name, "destination: {name: in-cluster, namespace: shop}, syncPolicy: {automated: {prune: true}}, "+source)
}

const (
	rancherClusters = "{apiVersion: fleet.cattle.io/v1alpha1, kind: Cluster, metadata: {name: oslo, namespace: fleet-default, labels: {env: prod}}}\n---\n" +
		"{apiVersion: fleet.cattle.io/v1alpha1, kind: Cluster, metadata: {name: c-1, namespace: fleet-default, labels: {env: test, management.cattle.io/cluster-display-name: lab}}}\n"
	toAll = "targets: [{clusterSelector: {}}]"
)

func gitRepo(name, spec string) string {
	return "---\n{apiVersion: fleet.cattle.io/v1alpha1, kind: GitRepo, metadata: {name: " + name + ", namespace: fleet-default}, spec: {repo: 'https://ORIGIN/git/shops', " + spec + "}}\n"
}

func argoClusters(n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, "---\n{apiVersion: v1, kind: Secret, metadata: {name: c%d, labels: {argocd.argoproj.io/secret-type: cluster, env: %s}}, "+
			"stringData: {name: shop-%[1]d, server: 'https://shop-%[1]d.example', config: hunter2}}\n", i, []string{"prod", "test"}[min(1, i%5/4)])
	}
	return text.String()
}

// tillOrigin serves the chart till in two versions.
func tillOrigin(t *testing.T) *remotetest.Origin {
	origin := remotetest.New(t, "")
	for _, version := range []string{"1.0.0", "2.0.0"} {
		chart := remotetest.Package(t, "till", version, texts{"templates/name.yaml": mapWith("'of-{{ .Release.Name }}'", "")})
		origin.Publish("till", version, chart)
		origin.Push("till", version, chart)
	}
	return origin
}

// importing is an old repository, and in referring the new one.
type importing struct {
	*referring
	old     texts
	options render.ImportOptions
	result  *render.Imported
}

func newImporting(t *testing.T, origin *remotetest.Origin, old texts) *importing {
	return &importing{referring: &referring{t: t, origin: origin}, old: maps.Clone(old)}
}

func (i *importing) renderer() *render.Renderer {
	r := i.referring.renderer()
	r.Archives = archive.New(i.t.TempDir(), r.Remote.Client(), archive.Limits{}).Fetch
	return r
}

func (i *importing) asFiles(files texts) fs.FS {
	all := fstest.MapFS{}
	for name, text := range files {
		all[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(text, "ORIGIN", i.origin.Host))}
	}
	return all
}

// run returns the report and all new files as one text.
func (i *importing) run() string {
	i.t.Helper()
	i.options.Files = i.asFiles(i.old)
	var err error
	if i.result, err = i.renderer().Import(i.t.Context(), i.options); err != nil {
		i.t.Fatal(err)
	}
	text := fmt.Sprintf("sites %v\nleft: %s\nnotes %v\n", i.result.Sites, i.result.Left.Error(), i.result.Notes)
	i.files = fstest.MapFS{}
	for _, name := range slices.Sorted(maps.Keys(i.result.Files)) {
		i.files[name] = &fstest.MapFile{Data: i.result.Files[name]}
		text += fmt.Sprintf("== %s\n%s", name, i.result.Files[name])
	}
	if found := refusedByPush(i.result.Files); len(found) > 0 {
		i.t.Errorf("the hub would refuse the first commit:\n%s", strings.Join(found, "\n"))
	}
	return text
}

// refusedByPush returns the secrets that the hub finds in a commit without rendering it, and does not leave to the plan.
func refusedByPush(files map[string][]byte) (found []string) {
	all := fstest.MapFS{}
	for name, data := range files {
		all[name] = &fstest.MapFile{Data: data}
	}
	scanner, allowances := render.NewSecretScanner(all.ReadFile), render.ReadClearTextAllowances(all)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		for _, secret := range scanner.Scan(name, files[name]) {
			if !secret.Rendered && !allowances.Allow(secret) {
				found = append(found, "refused | "+secret.Finding.String())
			}
		}
	}
	return found
}

// at plans the new repository with the lock that it has, and returns what a site gets.
func (i *importing) at(site string) string {
	i.t.Helper()
	_, result, findings := i.renderer().Check(i.t.Context(), i.files, nil, render.Index{})
	if len(findings) > 0 {
		return "refused: " + findings.Error()
	}
	return objectsAt(i.t, result, site)
}

const (
	tillKustomization = "resources: [m.yaml]\n"
	tillRelease       = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: till, namespace: shop}\nspec:\n  " + fromCharts
	tillSource        = "apiVersion: source.toolkit.fluxcd.io/v1\nkind: HelmRepository\nmetadata: {name: shop, namespace: shop}\nspec: {url: 'https://ORIGIN/charts'}\n"
	cityDeployment    = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: till}, spec: {selector: {matchLabels: {a: b}}, " +
		"template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: 'till:1'}]}}}}\n"
)

func TestImport(t *testing.T) {
	origin := tillOrigin(t)
	origin.Commit("menu", texts{"deploy/m.yaml": mapWith("menu", "from: elsewhere")})
	packaged := remotetest.Package(t, "till", "3.0.0", nil)
	origin.Put("/files/till-3.0.0.tgz", packaged)
	settings := func(city string) string {
		return "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: flux-system}, data: {CITY: " + city + "}}\n"
	}
	const fromSettings = "postBuild: {substituteFrom: [{kind: ConfigMap, name: settings}]}"
	for name, c := range map[string]struct {
		old      texts
		clusters string
		written  string // parts of the report and the files, with | between them
		at       texts  // parts of what a site gets
	}{
		"Flux with two clusters": {old: texts{
			"clusters/oslo/apps.yaml": fluxSync("shop", "path: ./shop/base, "+fromSettings), "clusters/oslo/settings.yaml": settings("Oslo"),
			"clusters/rome/apps.yaml": fluxSync("shop", "path: ./shop/south, "+fromSettings), "clusters/rome/settings.yaml": settings("Rome"),
			"shop/base/kustomization.yaml": "resources: [m.yaml, release.yaml, source.yaml]", "shop/base/m.yaml": "# kept\n" + mapWith("menu", "city: '${CITY}', lanes: 'n${LANES:=4}', run: '$${HOME}'"),
			"shop/base/release.yaml": tillRelease + "values: {note: '-${CITY}'}", "shop/base/source.yaml": tillSource,
			"shop/south/kustomization.yaml": "resources: [../base]\npatches: [{path: p.yaml}]", "shop/south/p.yaml": tillRelease + "values: {extra: 1}",
		}, written: "sites [oslo rome]|CITY: Rome|note: -${CITY}|# kept|== fleet.lock|!HelmRelease|!release.yaml\n|!rendered objects|!settings",
			at: texts{"oslo": `"city":"Oslo"|"lanes":"n4"|"run":"${HOME}"|"1.0.0-Oslo"|of-till`, "rome": `"city":"Rome"|"1.0.0-Rome"`}},
		"Flux's changes to a kustomization": {old: texts{
			"clusters/oslo/apps.yaml": fluxSync("base", "path: base") + fluxSync("till", "path: till, targetNamespace: pos, namePrefix: a-, dependsOn: [{name: base}], timeout: 20m, "+
				"images: [{name: till, newTag: '2'}], components: [../extra], commonMetadata: {annotations: {team: pos}}"),
			"base/m.yaml": mapWith("base", ""), "till/kustomization.yaml": tillKustomization, "till/m.yaml": cityDeployment,
			"extra/kustomization.yaml": "apiVersion: kustomize.config.k8s.io/v1alpha1\nkind: Component\n" + tillKustomization, "extra/m.yaml": mapWith("extra", ""),
		}, written: "dependsOn: [base]|progressDeadline: 20m|!rendered objects",
			at: texts{"oslo": `"annotations":{"team":"pos"},"name":"a-till","namespace":"pos"|till:2|a-extra|"template":{"metadata":{"labels"`}},
		"a directory without a kustomization": {old: texts{
			".sourceignore": "samples/", "clusters/oslo/apps.yaml": fluxSync("shop", "path: ./shop"), "shop/samples/m.yaml": mapWith("sample", ""),
			"shop/menu/kustomization.yaml": "namePrefix: menu-\n" + tillKustomization, "shop/menu/m.yaml": mapWith("settings", ""), "shop/m.yaml": mapWith("plain", ""),
		}, written: "!sample", at: texts{"oslo": "menu-settings|plain"}},
		"what atoll's variables cannot say": {old: texts{
			"clusters/oslo/apps.yaml": fluxSync("shop", "path: shop, postBuild: {substitute: {CITY: Oslo}}"), "shop/m.yaml": mapWith("menu", "'${CITY}': '${CITY^^}'"),
		}, written: "rendered objects", at: texts{"oslo": `"Oslo":"OSLO"`}},
		"a file outside the kustomization": {old: texts{
			"clusters/oslo/apps.yaml": fluxSync("shop", "path: shop"), "shop/kustomization.yaml": "resources: [../m.yaml]", "m.yaml": mapWith("menu", ""),
		}, written: "rendered objects", at: texts{"oslo": `"name":"menu"`}},
		"a second Git repository": {old: texts{
			"clusters/oslo/apps.yaml": strings.Replace(fluxSync("menu", "path: deploy"), "name: flux-system}", "name: menu}", 1) +
				"---\n{apiVersion: source.toolkit.fluxcd.io/v1, kind: GitRepository, metadata: {name: menu, namespace: flux-system}, spec: {url: 'https://ORIGIN/git/menu', ref: {branch: main}}}",
		}, written: "copied as of commit|== manifests/_sources/menu/deploy/m.yaml", at: texts{"oslo": `"from":"elsewhere"`}},
		"kinds and namespaces order the apps": {old: texts{
			"clusters/oslo/apps.yaml": fluxSync("crds", "path: crds") + fluxSync("disks", "path: disks"), "crds/m.yaml": endlessRule[strings.Index(endlessRule, "---"):],
			"disks/m.yaml": "{apiVersion: example.com/v1, kind: Disk, metadata: {name: a}, spec: {size: 1Gi}}\n---\n{apiVersion: other.example/v1, kind: Printer, metadata: {name: a}}",
		}, written: "dependsOn: [crds]|- other.example/v1/Printer|!- example.com/v1/Disk", at: texts{"oslo": "Printer"}},
		"an app of apps": {old: texts{
			"root.yaml": argoApp("root", "source: {"+ownRepository+", path: apps}"),
			"apps/all.yaml": argoApp("jobs", "source: {"+ownRepository+", path: jobs, directory: {recurse: true, exclude: 'old/*'}}") +
				strings.Replace(argoApp("web", "source: {"+ownRepository+", path: web, kustomize: {images: ['till=registry.example/till:2'], replicas: [{name: till, count: '3'}]}}"),
					"name: web}", "name: web, annotations: {argocd.argoproj.io/sync-wave: '1'}}", 1) +
				argoApp("pos", "sources: [{repoURL: ORIGIN/team, chart: till, targetRevision: 2.0.0, helm: {valueFiles: [$v/values/pos.yaml]}}, {"+ownRepository+", ref: v}]"),
			"jobs/a/app.yaml": markedJob("generateName: drop-", "argocd.argoproj.io/hook: PostDelete") + "---\n" + mapWith("script", "run: '${site}'"), "jobs/old/m.yaml": mapWith("old", ""),
			"web/kustomization.yaml": tillKustomization, "web/m.yaml": cityDeployment, "values/pos.yaml": "note: -file",
		}, written: "sites [main]|runHooks: true|dependsOn: [jobs, pos]|!rendered objects",
			at: texts{"main": `"events":["post-delete"]|"run":"${site}"|!"old"|registry.example/till:2|"replicas":3|"2.0.0-file"|"name":"of-pos","namespace":"shop"`}},
		"directories and a list": {old: texts{
			"set.yaml": argoObject("ApplicationSet", "shops", "generators: [{matrix: {generators: [{git: {"+ownRepository+", directories: [{path: 'apps/*'}, {path: apps/off, exclude: true}]}}, "+
				"{list: {elements: [{shop: oslo}, {shop: rome}]}}]}}], template: {metadata: {name: '{{shop}}-{{path.basename}}'}, "+
				"spec: {destination: {name: '{{shop}}', namespace: '{{path[1]}}'}, source: {"+ownRepository+", path: '{{path}}'}}}"),
			"apps/menu/m.yaml": mapWith("menu", ""), "apps/off/m.yaml": mapWith("off", ""),
		}, written: "sites [oslo rome]|== apps/menu/app.yaml|!targets|!apps/off|synced by hand", at: texts{"rome": `"name":"menu","namespace":"menu"`}},
		"many clusters": {old: texts{
			"set.yaml": argoObject("ApplicationSet", "till", "goTemplate: true, generators: [{clusters: {selector: {matchLabels: {env: prod}}}}], template: {metadata: {name: '{{.name}}-till'}, "+
				"spec: {destination: {server: '{{.server}}'}, source: {repoURL: 'https://ORIGIN/charts', chart: till, targetRevision: 1.0.0, "+
				"helm: {releaseName: till, parameters: [{name: note, value: '-{{upper .name}}'}]}}}}"),
		}, clusters: argoClusters(20), written: "sites: env=prod|note: ${value_note}|value_note: -SHOP-7|!overlays|!hunter2", at: texts{"shop-7": `"1.0.0-SHOP-7"`, "shop-4": "!till"}},
		"files and a chart of Applications": {old: texts{
			"root/Chart.yaml": tillChart, "root/values.yaml": "dir: menu",
			"root/templates/set.yaml": argoObject("ApplicationSet", "menu", "generators: [{git: {"+ownRepository+", files: [{path: 'shops/**/config.json'}]}}], "+
				"template: {metadata: {name: menu}, spec: {destination: {name: '{{`{{shop.name}}`}}'}, source: {"+ownRepository+", path: {{ .Values.dir }} }}}"),
			"shops/a/config.json": `{"shop": {"name": "oslo"}}`, "menu/m.yaml": mapWith("menu", ""),
		}, written: "sites [oslo]", at: texts{"oslo": `"name":"menu"`}},
		"helmCharts": {old: texts{
			"app.yaml": strings.Replace(argoApp("web", "source: {"+ownRepository+", path: web}"), "namespace: shop", "namespace: pos", 1), "web/m.yaml": mapWith("menu", ""), "web/values.yaml": "note: -file", "web/p.yaml": lanesPatch,
			"web/kustomization.yaml": tillKustomization + "namespace: pos\nlabels: [{pairs: {team: pos}}]\npatches: [{path: p.yaml}]\n" +
				"helmCharts: [{name: till, repo: 'https://ORIGIN/charts', version: 2.0.0, releaseName: front, valuesFile: values.yaml}]",
		}, written: "!helmCharts", at: texts{"main": `"2.0.0-file","lanes":"8"|"labels":{"team":"pos"},"name":"of-front","namespace":"pos"|"name":"menu"`}},
		"Rancher Fleet": {old: texts{
			"gitrepo.yaml": "{apiVersion: fleet.cattle.io/v1alpha1, kind: GitRepo, metadata: {name: shops}, spec: {repo: 'https://git.example.com/shops', paths: [apps], targets: [{clusterGroup: live}]}}",
			"apps/m.yaml":  mapWith("plain", ""), "apps/.fleetignore": "old.yaml", "apps/old.yaml": mapWith("old", ""),
			"apps/values/fleet.yaml": "", "apps/values/v.yaml": "note: -map",
			"apps/values/kustomization.yaml": "configMapGenerator: [{name: values, files: [values.yaml=v.yaml], options: {disableNameSuffixHash: true}}]",
			"apps/till/fleet.yaml":           "dependsOn: [{name: shops-apps}]\nhelm: {repo: 'https://ORIGIN/charts', chart: till, version: 1.0.0, valuesFrom: [{configMapKeyRef: {name: values}}]}" + forProd + "helm: {version: 2.0.0}",
			"apps/file/fleet.yaml":           "defaultNamespace: file\nhelm: {chart: 'https://ORIGIN/files/till-3.0.0.tgz'}",
		}, clusters: "{apiVersion: fleet.cattle.io/v1alpha1, kind: Cluster, metadata: {name: oslo, labels: {env: prod}}}\n---\n{apiVersion: fleet.cattle.io/v1alpha1, kind: Cluster, metadata: {name: lab}}\n---\n" +
			"{apiVersion: fleet.cattle.io/v1alpha1, kind: ClusterGroup, metadata: {name: live}, spec: {selector: {matchLabels: {env: prod}}}}",
			written: "dependsOn: [apps]|" + remotetest.Digest(packaged), at: texts{"oslo": `"2.0.0-map"|of-shops-apps-till|"3.0.0"|plain|!"old"`, "lab": "!ConfigMap"}},
		"K3s": {old: texts{
			"manifests/till.yaml": "{apiVersion: helm.cattle.io/v1, kind: HelmChart, metadata: {name: pos, namespace: kube-system}, spec: {repo: 'https://ORIGIN/charts', chart: till, " +
				"targetNamespace: shop, valuesContent: 'note: a'}}\n---\n{apiVersion: helm.cattle.io/v1, kind: HelmChartConfig, metadata: {name: pos, namespace: kube-system}, spec: {valuesContent: 'note: b'}}\n---\n" +
				"{apiVersion: helm.cattle.io/v1, kind: HelmChart, metadata: {name: packed}, spec: {set: {note: 'x,y'}, chartContent: " + base64.StdEncoding.EncodeToString(packaged) + "}}\n---\n" + mapWith("beside", ""),
			"manifests/off.yaml": mapWith("skipped", ""), "manifests/off.yaml.skip": "",
		}, written: "unmanaged|!HelmChartConfig", at: texts{"main": `"2.0.0b"|"name":"of-pos","namespace":"shop"|"3.0.0x,y"|beside|!skipped`}},
		"generated passwords": {old: texts{
			"app.yaml": argoApp("db", "source: {"+ownRepository+", path: db}"), "db/Chart.yaml": tillChart,
			"db/templates/s.yaml": `{{ $old := lookup "v1" "Secret" .Release.Namespace "db" }}` + "\napiVersion: v1\nkind: Secret\nmetadata: {name: db}\ndata:\n" +
				"  kept: {{ if $old }}{{ $old.data.kept }}{{ else }}{{ randAlpha 8 | b64enc }}{{ end }}\n  lost: {{ randAlpha 8 | b64enc }}\n",
		}, written: "!Secret/db/data", at: texts{"main": "Secret"}},
	} {
		t.Run(name, func(t *testing.T) {
			i := newImporting(t, origin, c.old)
			if c.clusters != "" {
				i.options.Clusters = []byte(c.clusters)
			}
			written := i.run()
			expect(t, written, strings.Split("left: \n|"+c.written, "|")...)
			for site, want := range c.at {
				expect(t, i.at(site), strings.Split("!refused|"+want, "|")...)
			}
			if second := i.run(); second != written {
				t.Errorf("a second import gives other files:\n%s", second)
			}
		})
	}
}

func TestImportWritesNoSecret(t *testing.T) {
	encoded := base64.StdEncoding.EncodeToString([]byte("hunter2"))
	i := newImporting(t, tillOrigin(t), texts{
		"clusters/oslo/apps.yaml": fluxSync("shop", "path: shop, postBuild: {substitute: {DB_PASSWORD: hunter2}}") + fluxSync("flat", "path: flat"),
		"flat/kustomization.yaml": "resources: [../m.yaml]\nsecretGenerator: [{name: flat, literals: [pin=hunter2]}]", "m.yaml": mapWith("flat", ""),
		"shop/kustomization.yaml": "resources: [m.yaml, r.yaml, s.yaml]\nsecretGenerator: [{name: g, literals: [pin=hunter2], envs: [db.env], files: [key]}]\n" +
			"configMapGenerator: [{name: c, files: [app.conf], literals: [apiKey=hunter2]}]",
		"shop/db.env": "PIN=hunter2\n", "shop/key": "hunter2", "shop/app.conf": "# ghp_" + strings.Repeat("hunter2", 6) + "\npassword = \"hunter2\"\nurl = pg://a:hunter2@db\n",
		"shop/m.yaml": "{apiVersion: v1, kind: Secret, metadata: {name: a}, data: {a: " + encoded + "}, stringData: {b: hunter2}}\n---\n" +
			strings.Replace(cityDeployment, "name: a,", "name: a, env: [{name: API_TOKEN, value: hunter2}, {name: DB_PASSWORD, value: '${DB_PASSWORD}'}],", 1) +
			"---\n" + mapWith("values", `values.yaml: "auth:\n  password: hunter2\n"`),
		"shop/r.yaml": tillRelease + "values: {db: {password: hunter2, url: 'pg://a:hunter2@db'}, env: [{name: TOKEN, value: hunter2}]}\n  valuesFrom: [{kind: ConfigMap, name: values}]",
		"shop/s.yaml": strings.Replace(tillSource, "https://", "https://a:hunter2@", 1),
	})
	expect(t, i.run(), "!hunter2", "!"+encoded, "!withheld", "shop/db.env:1: PIN", "shop/app.conf:2: password", "shop/r.yaml:6: password", "${DB_PASSWORD} from Secret", "flat/kustomization.yaml:2: pin")
	expect(t, i.at("oslo"), "refused")

	i = newImporting(t, tillOrigin(t), texts{
		"clusters/oslo/apps.yaml": fluxSync("shop", "path: shop"), "shop/s.yaml": tillSource,
		"shop/kustomization.yaml": "resources: [m.yaml, r.yaml, s.yaml]\npatches:\n- target: {kind: Secret}\n  patch: |\n" +
			"    - {op: add, path: /stringData/c, value: hunter2}\n    - {op: add, path: /data, value: {d: " + encoded + "}}\n",
		"shop/m.yaml": "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\nstringData:\n  # b: hunter2\n  b: new # hunter2\n  # c: hunter2\n---\n" +
			strings.Replace(cityDeployment, "name: a,", "name: a, args: [--password=hunter2, --token-file=keep], env: [{name: MYSQL_PWD, value: hunter2}],", 1),
		"shop/r.yaml": tillRelease + "values: {jdbc: 'pg://db?user=a&password=hunter2', passwords: [hunter2], secret: {data: {a: hunter2}}, " +
			"secretAccessKey: /hunter2K7MDENG/bPxRfiCYzzzzzzzzzz}",
	})
	expect(t, i.run(), "!hunter2", "!"+encoded, "!withheld", "--token-file=keep", "/stringData/c is left empty")
}

func TestImportLeavesOutWhatIsTurnedOff(t *testing.T) {
	i := newImporting(t, tillOrigin(t), texts{
		"flux/apps.yaml": fluxSync("apps", "path: apps"), "apps/kustomization.yaml": "resources:\n- menu/ks.yaml\n# - old/ks.yaml\n",
		"apps/menu/ks.yaml": fluxSync("menu", "path: apps/menu/app"), "apps/menu/app/m.yaml": mapWith("menu", ""),
		"apps/old/ks.yaml": fluxSync("old", "path: apps/old/app"), "apps/old/app/m.yaml": mapWith("retired", ""),
	})
	expect(t, i.run(), "apps/menu/app.yaml", "!retired", "left out: apps/old/ks.yaml")
}

func TestImportNamesAFileThatItCannotRead(t *testing.T) {
	old := fstest.MapFS{"clusters/a/apps.yaml": {Data: []byte("apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nspec:\n\tpath: shop\n")}}
	_, err := (&render.Renderer{}).Import(t.Context(), render.ImportOptions{Files: old})
	if err == nil || !strings.Contains(err.Error(), "clusters/a/apps.yaml:4") {
		t.Error(err)
	}
}

func FuzzImport(f *testing.F) {
	f.Add(fluxSync("shop", "path: shop, postBuild: {substitute: {A: b}}, patches: [{patch: x}]"), mapWith("a", "b: '${A:=c}'"))
	f.Add(argoObject("ApplicationSet", "a", "goTemplate: true, generators: [{list: {elements: [{a: b}]}}], template: {spec: {source: {path: shop}}}"), cityDeployment)
	f.Add(tillRelease+"valuesFrom: [{kind: ConfigMap, name: a, targetPath: 'a[1]'}]", "helm: {chart: a, valuesFrom: [1]}\ntargetCustomizations: [{}]")
	f.Fuzz(func(t *testing.T, first, second string) {
		old := fstest.MapFS{"clusters/a/x.yaml": {Data: []byte(first)}, "shop/m.yaml": {Data: []byte(second)}, "b/fleet.yaml": {Data: []byte(second)}}
		result, err := (&render.Renderer{}).Import(t.Context(), render.ImportOptions{Files: old})
		if err != nil {
			return
		}
		for name := range result.Files {
			if !fs.ValidPath(name) {
				t.Errorf("writes %q", name)
			}
		}
	})
}
