package render_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/fleet/render/importer"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

// edit replaces text in a file of the new repository, or with from "" appends to it.
func (i *importing) edit(file, from, to string) {
	i.t.Helper()
	text := ""
	if old := i.files[file]; old != nil {
		text = string(old.Data)
	}
	if !strings.Contains(text, from) {
		i.t.Fatalf("no %q in %s:\n%s", from, file, text)
	}
	if from == "" {
		text += to + "\n"
	} else {
		text = strings.Replace(text, from, to, 1)
	}
	i.write(texts{file: text})
}

// deleteTasks comes before the edits, because the tasks are the end of a file.
func (i *importing) deleteTasks() {
	for _, f := range i.files {
		f.Data = regexp.MustCompile(`(?s)# A push is refused.*`).ReplaceAll(f.Data, nil)
	}
}

func (i *importing) encrypt(file, text, keys string) {
	ring := checktest.Must(secrets.ParseKeyring(checktest.Must(secrets.NewKey())))
	i.write(texts{file: string(checktest.Must(secrets.Encrypt([]byte(text), []string{ring.Recipient()}, keys, time.Now())))})
}

func (i *importing) lock() {
	i.t.Helper()
	locked, findings := i.renderer().Lock(i.t.Context(), i.files, false)
	if len(findings) > 0 {
		i.t.Fatal(findings)
	}
	i.write(texts{render.LockFile: string(locked.Content)})
}

// remedyCase is an old repository that gets a task, and what its reader then does.
type remedyCase struct {
	try    importer.Remedy
	old    texts
	inPlan bool // only the app.yaml that a plan prints has the task; old then has the files of a fleet repository
	follow func(i *importing)
	want   string // of what the site oslo gets
}

func remedyCases(origin *remotetest.Origin, packaged []byte) map[string]remedyCase {
	const secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: db}\nstringData: {pin: hunter2}\n"
	flux := func(spec, manifest string) texts {
		return texts{"clusters/oslo/apps.yaml": fluxSync("shop", "path: shop, "+spec), "shop/m.yaml": manifest}
	}
	release := func(spec string) texts { return flux("", tillRelease+spec+"\n---\n"+tillSource) }
	withEnv := func(value string) string {
		return strings.Replace(cityDeployment, "name: a,", "name: a, env: [{name: DB_PASSWORD, value: '"+value+"'}],", 1)
	}
	fromSecret := func(value string) func(*importing) {
		return func(i *importing) {
			i.edit("manifests/shop/m.yaml", value, "valueFrom: {secretKeyRef: {name: db, key: pin}}")
			i.encrypt("manifests/shop/secret.yaml", secret, secrets.EncryptedKeys)
			i.edit("manifests/shop/kustomization.yaml", "", "  - secret.yaml")
		}
	}
	bundle := func(text string) texts {
		return texts{"till/fleet.yaml": text, "till/Chart.yaml": tillChart, "till/templates/m.yaml": remotetest.Template}
	}
	again := func(change func(i *importing)) func(*importing) {
		return func(i *importing) { change(i); i.run() }
	}
	const app, oslo = "apps/till/app.yaml", "sites/oslo.yaml"
	var many strings.Builder
	for n := range 101 {
		fmt.Fprintf(&many, "- {clusterName: c%d, helm: {values: {note: n%[1]d}}}\n", n)
	}
	const ofSet = ", template: {metadata: {name: menu}, spec: {destination: {name: oslo}, source: {" + ownRepository + ", path: menu}}}"
	return map[string]remedyCase{
		"Setting": {try: importer.Setting, old: release("install: {disableHooks: true}"), follow: func(*importing) {}, want: "of-till"},
		"SecretObject": {try: importer.SecretObject, old: flux("", secret), want: "ENC[",
			follow: func(i *importing) { i.encrypt("manifests/shop/m.yaml", secret, secrets.EncryptedKeys) }},
		"SecretValue": {try: importer.SecretValue, old: release("values: {password: hunter2}"), want: "of-till", follow: func(i *importing) {
			i.encrypt("apps/till/secret.yaml", "password: hunter2\n", ".*")
			i.edit(app, "values:\n  password:", "valuesFiles: [secret.yaml]")
		}},
		"SecretElsewhere": {try: importer.SecretElsewhere, old: flux("", withEnv("hunter2")), follow: fromSecret(`value: ""`), want: "secretKeyRef"},
		"SecretVariables": {try: importer.SecretVariables, old: flux("postBuild: {substituteFrom: [{kind: Secret, name: s}]}", withEnv("${DB_PASSWORD}")),
			follow: fromSecret("value: '${DB_PASSWORD}'"), want: "secretKeyRef"},
		"Encrypted": {try: importer.Encrypted, want: "ENC[",
			old:    flux("decryption: {provider: sops}", string(checktest.Must(os.ReadFile("testdata/sops/documents.yaml")))),
			follow: func(i *importing) { i.encrypt("manifests/shop/m.yaml", secret, secrets.EncryptedKeys) }},
		"SiteValues": {try: importer.SiteValues, old: flux("postBuild: {substituteFrom: [{kind: Secret, name: s}]}", mapWith("menu", "a: '${CITY}'")), want: `"a":"Oslo"`,
			follow: func(i *importing) { i.edit(oslo, "", "variables: {CITY: Oslo}") }},
		"Compare": {try: importer.Compare, old: flux("postBuild: {substituteFrom: [{kind: Secret, name: s}]}", mapWith("menu", "a: '${CITY:=Rome}'")), want: `"a":"Oslo"`,
			follow: func(i *importing) { i.edit(oslo, "", "variables: {CITY: Oslo}") }},
		"GiveGitRepos": {try: importer.GiveGitRepos, old: bundle("helm: {values: {note: x}}"), want: `"1.0.0x"`,
			follow: again(func(i *importing) {
				i.options.Clusters = []byte(rancherClusters + gitRepo("shops", "paths: [till], "+toAll))
			})},
		"Variables": {try: importer.Variables, old: flux("postBuild: {substituteFrom: [{kind: ConfigMap, name: s}]}", mapWith("menu", "a: '${CITY^}'")), want: `"a":"Oslo"`,
			follow: func(i *importing) {
				i.edit("manifests/shop/m.yaml", "${CITY^}", "${CITY}")
				i.edit("apps/shop/app.yaml", "", "variables: {CITY: {type: string, required: true}}")
				i.edit(oslo, "", "variables: {CITY: Oslo}")
			}},
		"MissingValues": {try: importer.MissingValues, old: release("valuesFrom: [{kind: ConfigMap, name: v}]"), want: `"1.0.0x"`,
			follow: func(i *importing) { i.edit(app, "", "values: {note: x}") }},
		"Template": {try: importer.Template, old: bundle("helm: {values: {note: '-${ .ClusterLabels.env }'}}"), want: `"1.0.0-prod"`, follow: func(i *importing) {
			i.edit(app, "${ .ClusterLabels.env }", "${env}\nvariables: {env: {type: string}}")
			i.write(texts{oslo: "site: oslo\nvariables: {env: prod}"})
		}},
		"ChartURL": {try: importer.ChartURL, old: flux("", tillRelease), want: "of-till",
			follow: func(i *importing) { i.edit(app, "repository: URL", "repository: https://ORIGIN/charts"); i.lock() }},
		"ChartVersion": {try: importer.ChartVersion, want: `"1.0.0"`,
			old:    flux("", releaseHead+"chartRef: {kind: OCIRepository, name: shop}\n---\n"+fluxSource+"kind: OCIRepository\nspec: {url: 'oci://ORIGIN/team/till', ref: {digest: 'sha256:0'}}"),
			follow: func(i *importing) { i.edit(app, "version: '*'", "version: 1.0.0"); i.lock() }},
		"ChartValuesFile": {try: importer.ChartValuesFile, want: `"1.0.0x"`,
			old: flux("", strings.Replace(tillRelease, "chart: till,", "chart: till, valuesFiles: [values-prod.yaml],", 1)+"\n---\n"+tillSource),
			follow: func(i *importing) {
				i.edit("apps/till/prod.yaml", "", "note: x")
				i.edit(app, "", "valuesFiles: [prod.yaml]")
			}},
		"ChartOutput": {try: importer.ChartOutput, want: eightLanes, old: texts{
			"till/fleet.yaml": "helm: {repo: 'https://ORIGIN/charts', chart: till}", "till/kustomization.yaml": "transformers: [lanes.yaml]",
		}, follow: func(i *importing) { i.edit(app, "", "patches: [{patch: '"+lanesPatch+"'}]") }},
		"Checksum": {try: importer.Checksum, old: texts{"till/fleet.yaml": "helm: {chart: 'https://ORIGIN/late/till-3.0.0.tgz'}"}, want: `"3.0.0"`, follow: func(i *importing) {
			origin.Put("/late/till-3.0.0.tgz", packaged)
			i.edit(app, "sha256:HEX", remotetest.Digest(packaged))
		}},
		"CopyFiles": {try: importer.CopyFiles, old: texts{"till/fleet.yaml": "helm: {chart: 'git@git.example.com:charts//till'}"}, want: `"1.0.0"`,
			follow: func(i *importing) {
				i.write(texts{"apps/till/source/Chart.yaml": tillChart, "apps/till/source/templates/m.yaml": remotetest.Template})
			}},
		"Selector": {try: importer.Selector, old: bundle("targetCustomizations: [{clusterSelector: {env: prod}, helm: {values: {note: x}}}]"), want: `"1.0.0x"`,
			follow: func(i *importing) { i.edit(app, "", "overlays: [{name: prod, sites: env=prod, values: {note: x}}]") }},
		"ManySites": {try: importer.ManySites, old: bundle("targetCustomizations:\n" + many.String()), want: `"1.0.0x"`, follow: func(i *importing) {
			i.write(texts{app: "path: ../../manifests/till\nvariables: {note: {type: string}}\nvalues: {note: '${note}'}", oslo: "site: oslo\nvariables: {note: x}"})
		}},
		"SecondApp": {try: importer.SecondApp, old: bundle("defaultNamespace: shop" + forProd + "defaultNamespace: live"), want: `"namespace":"live"`, follow: func(i *importing) {
			i.write(texts{"apps/live/app.yaml": strings.Replace(string(i.files[app].Data), "namespace: shop", "namespace: live", 1) + "targets: [{sites: env=prod}]"})
			i.edit(app, "", "targets: [{sites: env!=prod}]")
		}},
		"Dependency": {try: importer.Dependency, old: bundle("dependsOn: [{name: other-db}]"), want: `"1.0.0"`, follow: func(i *importing) {
			i.write(texts{"apps/db/app.yaml": "", "apps/db/m.yaml": mapWith("db", "")})
			i.edit(app, "", "dependsOn: [db]")
		}},
		"Combine": {try: importer.Combine, inPlan: true, want: `"a":"b"`, old: texts{
			"old/cluster/k.yaml": fluxSync("till", "path: till, postBuild: {substitute: {a: b}}"), "old/till/m.yaml": mapWith("till", "a: '${a}'"),
			"a/app.yaml": "path: ../old/cluster\nvariables: {c: {type: string}}",
		}, follow: func(i *importing) { i.edit("till/app.yaml", "variables:\n", "variables:\n      c: {type: string}\n") }},
		"UseImport": {try: importer.UseImport, inPlan: true, want: "menu-settings", old: texts{
			"a/app.yaml": "path: ../clusters/oslo", "clusters/oslo/k.yaml": fluxSync("shop", "path: shop"), "shop/menu/m.yaml": mapWith("settings", ""),
			"shop/menu/kustomization.yaml": "namePrefix: menu-\n" + tillKustomization,
		}, follow: again(func(*importing) {})},
		"GiveSource": {try: importer.GiveSource, want: `"name":"menu"`, old: texts{
			"clusters/oslo/k.yaml": strings.Replace(fluxSync("menu", ""), "kind: GitRepository, name: flux-system", "kind: OCIRepository, name: shop", 1) +
				"---\n" + fluxSource + "kind: OCIRepository\nspec: {url: 'oci://registry.example/menu'}",
		}, follow: again(func(i *importing) {
			i.options.Sources = map[string]fs.FS{"oci://registry.example/menu": i.asFiles(texts{"m.yaml": mapWith("menu", "")})}
		})},
		"GivePath": {try: importer.GivePath, want: `"city":"Oslo"`, old: texts{
			"north/a.yaml": argoApp("menu", "source: {"+ownRepository+", path: menu/oslo}"), "menu/oslo/m.yaml": mapWith("menu", "city: Oslo"),
			"south/a.yaml": argoApp("menu", "source: {"+ownRepository+", path: menu/rome}"), "menu/rome/m.yaml": mapWith("menu", "city: Rome"),
		}, follow: again(func(i *importing) {
			i.options.Paths = []render.ImportPath{{Site: "oslo", Dir: "north"}, {Site: "rome", Dir: "south"}}
		})},
		"GiveFile": {try: importer.GiveFile, want: `"name":"menu"`,
			old:    texts{"set.yaml": argoObject("ApplicationSet", "menu", "generators: [{clusters: {}}]"+ofSet), "menu/m.yaml": mapWith("menu", "")},
			follow: again(func(i *importing) { i.options.Clusters = []byte(argoClusters(1)) })},
		"GiveBase": {try: importer.GiveBase, want: `"name":"late"`,
			old:    texts{"clusters/oslo/k.yaml": fluxSync("shop", "path: shop"), "shop/kustomization.yaml": "resources: ['https://ORIGIN/late/m.yaml']"},
			follow: again(func(*importing) { origin.Put("/late/m.yaml", []byte(mapWith("late", ""))) })},
		"Correct": {try: importer.Correct, old: texts{"clusters/oslo/k.yaml": fluxSync("shop", "path: shop")}, want: `"name":"menu"`,
			follow: again(func(i *importing) { i.old["shop/m.yaml"] = mapWith("menu", "") })},
		"Unsupported": {try: importer.Unsupported, want: `"name":"menu"`,
			old: texts{"set.yaml": argoObject("ApplicationSet", "menu", "generators: [{pullRequest: {}}]"+ofSet), "menu/m.yaml": mapWith("menu", "")},
			follow: again(func(i *importing) {
				i.old["set.yaml"] = argoObject("Application", "menu", "destination: {name: oslo}, source: {"+ownRepository+", path: menu}")
			})},
	}
}

// Each remedy of the converter is followed here, until the plan passes.
func TestEveryRemedyWorks(t *testing.T) {
	origin := tillOrigin(t)
	cases := remedyCases(origin, remotetest.Package(t, "till", "3.0.0", nil))
	file := checktest.Must(parser.ParseFile(token.NewFileSet(), "importer/advice.go", nil, 0))
	ast.Inspect(file, func(n ast.Node) bool {
		if spec, ok := n.(*ast.ValueSpec); ok && fmt.Sprint(spec.Type) == "Remedy" && cases[spec.Names[0].Name].follow == nil {
			t.Errorf("no case follows the remedy %s", spec.Names[0].Name)
		}
		return true
	})
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			i := newImporting(t, origin, c.old)
			if c.inPlan {
				i.referring = newReferring(t, origin, c.old)
				expect(t, i.delivered(), "TODO", string(c.try))
				i.paste()
			} else {
				i.run()
				expect(t, i.result.Left.Error(), string(c.try))
				expect(t, i.at("oslo"), "refused", "todo[0]", "delete this entry")
				i.deleteTasks()
			}
			if i.files["sites/oslo.yaml"] == nil {
				i.write(texts{"sites/oslo.yaml": "site: oslo\nlabels: {env: prod}"})
			}
			c.follow(i)
			expect(t, i.at("oslo"), "!refused", c.want)
		})
	}
}

func TestAnEmptyKeyThatHidesAnEncryptedValue(t *testing.T) {
	i := newImporting(t, tillOrigin(t), texts{
		"clusters/oslo/apps.yaml": fluxSync("shop", "path: shop"), "shop/s.yaml": tillSource, "shop/r.yaml": tillRelease + "values: {city: Oslo}",
	})
	i.run()
	i.encrypt("apps/till/secret.yaml", "password: hunter2\n", ".*")
	i.edit("apps/till/app.yaml", "values:\n", "valuesFiles: [secret.yaml]\nvalues:\n  password:\n")
	expect(t, outcome(t, i.renderer(), i.files, render.Index{}), "password: is empty, and hides the encrypted value in apps/till/secret.yaml")
}

func TestImportKeepsALargeIntegerFromAParameter(t *testing.T) {
	i := newImporting(t, tillOrigin(t), texts{
		"clusters/oslo/apps.yaml": fluxSync("shop", "path: shop"), "shop/s.yaml": tillSource, "shop/m.yaml": mapWith("ids", "id: '20240101', lanes: '4'"),
		"shop/r.yaml": tillRelease + "valuesFrom: [{kind: ConfigMap, name: ids, valuesKey: id, targetPath: id}, {kind: ConfigMap, name: ids, valuesKey: lanes, targetPath: lanes}]",
	})
	expect(t, i.run(), `id: "20240101"`, "lanes: 4\n", "id is text now")
}
