package render_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
)

func TestImportIsRightOrSaysSo(t *testing.T) {
	origin := tillOrigin(t)
	chart := func(more texts) texts {
		more["till/Chart.yaml"], more["till/templates/m.yaml"] = tillChart, mapWith("till", "values: {{ toJson .Values | replace `\"` `` | quote }}")
		return more
	}
	flux := func(spec string, more texts) texts {
		more["clusters/oslo/apps.yaml"] = fluxSync("shop", "path: shop, "+spec)
		return more
	}
	doubling := flux("", texts{"shop/kustomization.yaml": "resources: [../l0]", "l30/kustomization.yaml": tillKustomization, "l30/m.yaml": mapWith("a", "")})
	for level := range 30 {
		doubling[fmt.Sprintf("l%d/kustomization.yaml", level)] = "resources: [a, b]"
		for _, side := range []string{"a", "b"} {
			doubling[fmt.Sprintf("l%d/%s/kustomization.yaml", level, side)] = fmt.Sprintf("{namePrefix: %s, resources: [../../l%d]}", side, level+1)
		}
	}
	localRelease := func(spec string) string {
		return releaseHead + "chart: {spec: {chart: till, " + spec + ", sourceRef: {kind: GitRepository, name: flux-system}}}"
	}
	withNovelKey := func(name string) string {
		return strings.Replace(cityDeployment, "{name: till}, spec: {", "{name: "+name+"}, spec: {novel: 1, ", 1)
	}
	const fromSecret = "postBuild: {substituteFrom: [{kind: Secret, name: shared}]}"
	for name, c := range map[string]struct {
		old      texts
		clusters string
		left     string // parts of the tasks, with | between them; none are wanted if this is empty
		written  string
		at       texts
	}{
		"unknown fields, options and annotations": {old: texts{
			"a.yaml":   argoObject("Application", "a", "destination: {name: oslo}, syncPolicy: {syncOptions: [Novel=true]}, novel: false, source: {"+ownRepository+", path: a, directory: {novel: 1}}"),
			"a/m.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: a, annotations: {argocd.argoproj.io/novel: x}}}",
		}, left: "syncOptions: Novel=true is not|: novel is not|directory.novel is not|argocd.argoproj.io/novel is not"},
		"an unknown field in a list": {old: flux("dependsOn: [{name: a, novel: x}]", texts{"shop/m.yaml": mapWith("a", "")}), left: "dependsOn.novel is not"},
		"Flux renames an image": {old: flux("images: [{name: till, newName: mirror/till}]", texts{
			"shop/kustomization.yaml": tillKustomization + "images: [{name: till, newTag: '2.4'}]", "shop/m.yaml": cityDeployment,
		}), written: "!rendered objects", at: texts{"oslo": "mirror/till:2.4"}},
		"valuesFiles replace the defaults": {old: flux("", chart(texts{
			"shop/r.yaml":      releaseHead + "chart: {spec: {chart: till, valuesFiles: [till/live.yaml], sourceRef: {kind: GitRepository, name: flux-system}}}",
			"till/values.yaml": "{training: true, tax: {rate: 1, test: true}}", "till/live.yaml": "tax: {rate: 25}",
		})), at: texts{"oslo": "{tax:{rate:25}}"}},
		"values.yaml alone is no list of valuesFiles": {old: flux("", chart(texts{
			"shop/r.yaml": localRelease("valuesFiles: [values.yaml]"), "till/values.yaml": "tax: 1", "values.yaml": "tax: 2",
		})), at: texts{"oslo": "{tax:1}"}},
		"valuesFiles that are all missing": {old: flux("", chart(texts{
			"shop/r.yaml": localRelease("valuesFiles: [none.yaml], ignoreMissingValuesFiles: true"), "till/values.yaml": "tax: 1",
		})), at: texts{"oslo": `"values":"{}"`}},
		"valuesFiles and a subchart": {old: flux("", chart(texts{
			"shop/r.yaml": localRelease("valuesFiles: [live.yaml]"), "till/values.yaml": "db: {size: 1}", "live.yaml": "db: {name: a}",
			"till/charts/db/Chart.yaml": "{apiVersion: v2, name: db, version: 1.0.0}", "till/charts/db/values.yaml": "size: 2",
		})), left: "a null under values.db"},
		"a claim that Flux creates once": {old: flux("", texts{"shop/m.yaml": onceClaim}), written: "grows if its manifest", at: texts{"oslo": `drift":"merge"`}},
		"the key of an existing Secret": {old: chart(texts{
			"a.yaml":           argoApp("till", "source: {"+ownRepository+", path: till}"),
			"till/values.yaml": "{a: {existingSecret: db, secretKey: db-password}, b: {existingSecret: '', secretKey: hunter}, c: {existingSecret: db, secretKey: h7Nt3r}}",
		}), left: "secretKey is left empty", written: "db-password|!hunter|!h7Nt3r"},
		"a repeated environment variable": {old: flux("", texts{
			"shop/m.yaml": strings.Replace(cityDeployment, "name: a,", "name: a, env: [{name: TZ, value: UTC}, {name: TZ, value: UTC}],", 1),
		}), written: "sets TZ more than once|!rendered objects"},
		"folded text that kustomize changes": {old: flux("", texts{"shop/m.yaml": configMap + "  rule: >-\n    a\n      b\n    c\n---\n" + tillSource}),
			written: "before its indented lines: shop/m.yaml|!rendered objects", at: texts{"oslo": `"rule":"a\n  b\nc"`}},
		"one task for a Secret's variables": {old: texts{
			"clusters/oslo/apps.yaml": fluxSync("a", "path: a, "+fromSecret) + fluxSync("b", "path: b, "+fromSecret),
			"a/m.yaml":                mapWith("a", "host: 'a.${DOMAIN}'"), "b/r.yaml": tillRelease + "values: {note: 'b.${DOMAIN}'}\n---\n" + tillSource,
		}, left: "fleet.yaml|Flux takes DOMAIN from Secret shared|!apps/|!todo[1]|!sites/", written: "note: b.${DOMAIN}|!rendered objects|!unknown0"},
		"a modified variable from a Secret": {old: flux(fromSecret, texts{"shop/r.yaml": tillRelease + "values: {note: '${DOMAIN/./-}-tls'}\n---\n" + tillSource}),
			left: "Flux fills in ${DOMAIN/./-}", written: "note: ${DOMAIN/./-}-tls"},
		"a cluster on another branch": {old: texts{
			"clusters/oslo/apps.yaml": fluxSync("shop", "path: shop"), "shop/m.yaml": mapWith("a", ""), "other.yaml": gitRepo("x", "branch: main, paths: [none]"),
			"clusters/oslo/flux-system/gotk-sync.yaml": "{apiVersion: source.toolkit.fluxcd.io/v1, kind: GitRepository, metadata: {name: flux-system, namespace: flux-system}, " +
				"spec: {url: 'https://ORIGIN/git/shops', ref: {branch: stable}}}",
		}, left: "git/shops#stable", written: "!apps/shop"},
		"a Namespace in two apps, and a reference in the environment": {old: texts{
			"a.yaml":   argoApp("a", "source: {"+ownRepository+", path: a}") + argoApp("b", "source: {"+ownRepository+", path: b}"),
			"a/m.yaml": "{apiVersion: v1, kind: Namespace, metadata: {name: pos, labels: {a: b}}}\n---\n" + mapWith("a", ""),
			"b/m.yaml": "{apiVersion: v1, kind: Namespace, metadata: {name: pos}}\n---\n" +
				strings.Replace(cityDeployment, "name: a,", "name: a, env: [{name: DB_PASSWORD, value: 'file:///run/word'}],", 1),
		}, written: "is left to the app a", at: texts{"main": `"labels":{"a":"b"},"name":"pos"|file:///run/word`}},
		"Applications beside their sources": {old: texts{
			"a/application.yaml": argoApp("a", "source: {"+ownRepository+", path: a, kustomize: {namePrefix: x-}}"), "a/kustomization.yaml": tillKustomization, "a/m.yaml": mapWith("a", ""),
			"b/application.yaml": argoApp("b", "source: {"+ownRepository+", path: b}"), "b/m.yaml": mapWith("b", ""),
		}, written: "!b-2", at: texts{"main": `"name":"x-a"|"name":"b","namespace":"shop"|!"default"`}},
		"encrypted values of a HelmRelease": {old: flux("", texts{"shop/r.yaml": tillRelease + "values: {pin: 'ENC[AES256_GCM,data:a]'}\n---\n" + tillSource}),
			left: "apps/till/app.yaml|begin with ENC["},
		"a deeply nested object": {old: flux("", texts{
			"shop/m.yaml": "{apiVersion: a.example/v1, kind: Deep, metadata: {name: a}, spec: " + strings.Repeat("{a: ", 60) + "b" + strings.Repeat("}", 61),
		}), written: "!rendered objects"},
		"artifacts by a pathPattern": {old: texts{
			"clusters/oslo/apps.yaml": strings.Replace(fluxSync("menu", "path: apps/menu"), "kind: GitRepository, name: flux-system", "kind: ExternalArtifact, name: menu", 1) +
				"---\n{apiVersion: source.extensions.fluxcd.io/v1beta1, kind: ArtifactGenerator, metadata: {name: apps}, spec: {sources: [{alias: r, kind: GitRepository, name: flux-system}], " +
				"pathPattern: '@r/apps/{app}', artifacts: [{name: '{app}', copy: [{from: '@r/apps/{app}/**', to: '@artifact/apps/{app}/'}]}]}}",
			"apps/menu/m.yaml": mapWith("menu", ""),
		}, at: texts{"oslo": `"name":"menu"`}},
		"folded text in values": {old: flux("", texts{"shop/r.yaml": tillRelease + "values:\n    note: >-\n      a\n        b\n      c\n---\n" + tillSource}), written: "note: |-\n    a\n      b\n    c\n"},
		"bases that double":     {old: doubling, left: "more than 2000 times"},
		"references to secrets": {old: chart(texts{
			"a.yaml": argoApp("till", "source: {"+ownRepository+", path: till}"), "till/values.yaml": "{password: $LEDGER_PASSWORD, RELAY_SECRET: relay/RELAY_SECRET, pass: 'file:///run/word'}",
		}), at: texts{"main": "$LEDGER_PASSWORD|relay/RELAY_SECRET|file:///run/word"}},
		"Argo CD forbids pruning and skips a file": {old: texts{
			"a.yaml":   argoObject("Application", "a", "destination: {name: oslo}, syncPolicy: {syncOptions: [Prune=false]}, source: {"+ownRepository+", path: a}"),
			"a/m.yaml": mapWith("a", ""), "a/job.yaml": "# +argocd:skip-file-rendering\n" + mapWith("reset", ""),
		}, at: texts{"oslo": `"fleet.atoll.dev/prune":"never"|!reset`}},
		"optional values files": {old: chart(texts{
			"a.yaml":           argoApp("till", "source: {"+ownRepository+", path: till, helm: {ignoreMissingValueFiles: true, valueFiles: ['live/*.yaml', $ARGOCD_APP_NAME.yaml, none.yaml]}}"),
			"till/live/a.yaml": "payments: live", "till/till.yaml": "currency: NOK",
		}), at: texts{"main": "{currency:NOK,payments:live}"}},
		"a plugin that runs kustomize, and a generated name": {old: texts{
			"a.yaml":                 argoApp("web", "source: {"+ownRepository+", path: web, plugin: {name: build}}"),
			"argocd/values.yaml":     "configs:\n  cmp:\n    plugins:\n      build:\n        generate: {command: [sh, -c], args: [kustomize build --enable-helm]}",
			"web/kustomization.yaml": "namespace: shop\nconfigMapGenerator: [{name: menu, literals: [a=b]}]\nhelmCharts: [{name: till, repo: 'https://ORIGIN/charts', releaseName: front}]",
		}, at: texts{"main": `"name":"menu"|of-front`}},
		"a plugin that does more": {old: texts{
			"a.yaml": argoApp("web", "source: {"+ownRepository+", path: web, plugin: {name: build}}"), "web/m.yaml": mapWith("a", ""),
			"p.yaml": "metadata: {name: build}\nspec:\n  generate: {command: [sh, -c, kustomize build | envsubst]}",
		}, left: "the plugin build is not run"},
		"a chart without its CRDs": {old: chart(texts{
			"a.yaml": argoApp("till", "source: {"+ownRepository+", path: till, helm: {skipCrds: true}}"), "till/crds/p.yaml": printers,
		}), at: texts{"main": "!printers"}},
		"only listed bundles, in their workspace": {old: texts{
			"till/m.yaml": mapWith("till", ""), "retired/fleet.yaml": "", "retired/m.yaml": mapWith("retired", ""), "payroll/m.yaml": mapWith("payroll", ""),
		}, clusters: rancherClusters + gitRepo("shops", "paths: [till], targets: [{clusterSelector: {matchLabels: {env: prod}}}]") +
			strings.Replace(gitRepo("office", "paths: [payroll], "+toAll), "fleet-default", "fleet-local", 1),
			written: "left out: retired/fleet.yaml|payroll is left out|sites: env=prod", at: texts{"oslo": "till|!payroll|!retired", "lab": "!till"}},
		"options, templates, valuesFrom and a forced namespace": {old: chart(texts{
			"till/fleet.yaml": "helm: {values: {payments: test}}", "v.yaml": "site: '${ .ClusterName }-${ .ClusterLabels.env }'",
			"till/live.yaml": "namespace: shop\nhelm: {chart: ., valuesFiles: [../v.yaml], valuesFrom: [{configMapKeyRef: {name: a}}]}" + forProd + "helm: {valuesFrom: [{configMapKeyRef: {name: b}}]}",
			"maps/m.yaml":    strings.Replace(mapWith("a", "values.yaml: 'a: 1'"), "}", ", namespace: dev}", 1) + "---\n" + mapWith("b", "values.yaml: 'b: 2'"), "maps/fleet.yaml": "namespace: shop",
		}), clusters: rancherClusters + gitRepo("shops", "bundles: [{base: till, options: live.yaml}, {base: maps}], "+toAll),
			at: texts{"oslo": `{a:1,b:2,site:oslo-prod}|!"dev"`, "lab": "{a:1,site:c-1-test}"}},
		"dependencies within a cluster, and only overlays": {old: texts{
			"a/db/fleet.yaml": "labels: {bundle: db}", "a/db/m.yaml": mapWith("db", ""), "b/db/fleet.yaml": "labels: {bundle: db}", "b/db/m.yaml": mapWith("db", ""),
			"till/fleet.yaml": "dependsOn: [{selector: {matchLabels: {bundle: db}}}]" + forProd + "yaml: {overlays: [live]}", "till/overlays/live/m.yaml": mapWith("till", ""),
		}, clusters: rancherClusters + gitRepo("a", "paths: [a, till], targets: [{clusterName: oslo}]") + gitRepo("b", "paths: [b, till], targets: [{clusterName: lab}]"),
			written: "dependsOn: [a-db]", at: texts{"oslo": `"name":"till"`, "lab": `!"name":"till"`}},
		"a key that Kubernetes drops, and a file without its last line end": {old: texts{
			"till/d.yaml": strings.Replace(cityDeployment, "name: a,", "name: a, novel: 1,", 1), "till/m.yaml": configMap + "  run: |\n    a",
		}, clusters: rancherClusters + gitRepo("shops", "paths: [till], "+toAll), written: "a patch removes", at: texts{"oslo": `"run":"a\n"|!novel`}},
		"a chart that cannot be downloaded": {old: texts{"a.yaml": argoApp("a", "source: {repoURL: 'https://127.0.0.1:1', chart: till, targetRevision: 1.0.0}")},
			left: "where the chart can be downloaded"},
		"a chart that only wraps Argo CD's": {old: texts{
			"a.yaml": argoApp("a", "source: {"+ownRepository+", path: a}") + argoApp("cd", "source: {"+ownRepository+", path: cd}"), "a/m.yaml": mapWith("a", ""),
			"cd/Chart.yaml": "{apiVersion: v2, name: cd, version: 1.0.0, dependencies: [{name: argo-cd, version: 1.0.0, repository: 'https://ORIGIN/charts'}]}",
		}, written: "the chart cd is left out|!apps/cd"},
		"keys that Flux drops": {old: flux("", texts{
			"shop/kustomization.yaml": "resources: [a/d.yaml, b/d.yaml]", "shop/a/d.yaml": withNovelKey("a") + "---\n" + withNovelKey("b"), "shop/b/d.yaml": withNovelKey("c"),
		}), written: "a patch removes spec.novel of b", at: texts{"oslo": `"name":"c"|!novel`}},
		"a key that Flux keeps": {old: flux("", texts{"shop/m.yaml": "{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: a}, novel: 1}"}),
			left: "novel: there is no such key"},
		"SSH at another port": {old: texts{
			"a.yaml":   argoApp("a", "source: {"+ownRepository+", path: a}") + argoApp("b", "source: {repoURL: 'ssh://git@ssh.git.example.com:443/shops.git', path: b}"),
			"a/m.yaml": mapWith("a", ""), "b/m.yaml": mapWith("b", ""),
		}, at: texts{"main": `"name":"b"`}},
		"a custom kind under one name in two namespaces": {old: texts{
			"a/fleet.yaml": "defaultNamespace: a", "a/m.yaml": printer + "\n---\n" + mapWith("a", ""), "b/fleet.yaml": "defaultNamespace: b", "b/m.yaml": printer + "\n---\n" + mapWith("b", ""),
			"c/fleet.yaml": "helm: {repo: 'https://ORIGIN/none', chart: printers}",
		}, clusters: rancherClusters + gitRepo("shops", "paths: [a, b, c], "+toAll), left: "apps/c/app.yaml", written: "!is left to"},
		"a second Kustomization in gotk-sync.yaml": {old: texts{
			"oslo/flux-system/gotk-sync.yaml": fluxSync("flux-system", "path: ./oslo/flux-system") + fluxSync("all", "path: ./all"),
			"all/shop.yaml":                   fluxSync("shop", "path: shop"), "shop/m.yaml": mapWith("menu", ""),
		}, written: "sites [oslo]", at: texts{"oslo": `"name":"menu"`}},
		"an Application that the app of apps does not lead to": {old: texts{
			"root.yaml": argoApp("root", "source: {"+ownRepository+", path: apps}"), "menu/m.yaml": mapWith("menu", ""), "old/m.yaml": mapWith("old", ""),
			"apps/menu.yaml": argoApp("menu", "source: {"+ownRepository+", path: menu}"), "retired/old.yaml": argoApp("old", "source: {"+ownRepository+", path: old}"),
		}, left: "may be retired: retired"},
		"helmCharts without a namespace": {old: texts{
			"a.yaml": argoApp("a", "source: {"+ownRepository+", path: a}"), "a/kustomization.yaml": "helmCharts: [{name: till, repo: 'https://ORIGIN/charts', version: 1.0.0}]",
		}, left: ".Release.Namespace was Helm's default, and is now shop"},
		"an option that Argo CD does not have": {old: texts{
			"a.yaml": argoObject("Application", "a", "destination: {name: oslo}, syncPolicy: {syncOptions: [allowEmpty=true]}, source: {"+ownRepository+", path: a}"), "a/m.yaml": mapWith("menu", ""),
		}, at: texts{"oslo": `"name":"menu"`}},
		"targetNamespace in a fleet.yaml": {old: texts{"till/fleet.yaml": "defaultNamespace: pos\ntargetNamespace: unread", "till/m.yaml": mapWith("till", "")},
			clusters: rancherClusters + gitRepo("shops", "paths: [till], "+toAll), at: texts{"oslo": `"namespace":"pos"|!unread`}},
		"Flux annotates what a kustomization without resources generates": {old: flux("", texts{
			"shop/kustomization.yaml": "configMapGenerator: [{name: menu, literals: [a=b]}]",
		}), written: "annotations about their origin"},
		"a ConfigMap that only gives values": {old: flux("", texts{
			"shop/r.yaml": tillRelease + "valuesFrom: [{kind: ConfigMap, name: values}]", "shop/s.yaml": tillSource,
			"shop/m.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: values, namespace: shop}, data: {values.yaml: 'note: -map'}}",
		}), written: "give Flux values or variables are left out", at: texts{"oslo": "1.0.0-map"}},
		"another kind among the clusters": {old: texts{"till/m.yaml": mapWith("till", "")}, left: "CLUSTER oslo in the file of --clusters",
			clusters: strings.Replace(rancherClusters, "kind: Cluster", "kind: CLUSTER", 1) + gitRepo("shops", "paths: [till], "+toAll)},
		"a GitRepo on another branch": {old: texts{"till/Chart.yaml": tillChart, "till/templates/m.yaml": remotetest.Template},
			clusters: rancherClusters + gitRepo("live", "branch: stable, paths: [till], targets: [{clusterName: oslo}]") + gitRepo("test", "branch: main, paths: [till], targets: [{clusterName: lab}]"),
			left:     "git/shops#stable", written: "sites: cluster=lab"},
	} {
		t.Run(name, func(t *testing.T) {
			i := newImporting(t, origin, c.old)
			if c.clusters != "" {
				i.options.Clusters = []byte(strings.ReplaceAll(c.clusters, "ORIGIN", origin.Host))
			}
			expect(t, i.run(), strings.Split(c.written, "|")...)
			if expect(t, i.result.Left.Error(), strings.Split(c.left, "|")...); c.left == "" && len(i.result.Left) > 0 {
				t.Error(i.result.Left)
			}
			for site, want := range c.at {
				expect(t, i.at(site), strings.Split("!refused|"+want, "|")...)
			}
		})
	}
}

func TestPlanOfAnImportAsksOnceForAVariable(t *testing.T) {
	old := texts{}
	for _, app := range []string{"a", "b"} {
		old["clusters/oslo/"+app+".yaml"] = fluxSync(app, "path: "+app+", postBuild: {substituteFrom: [{kind: Secret, name: shared}]}")
		old[app+"/m.yaml"] = mapWith(app, "host: 'a.${DOMAIN}'")
	}
	i := newImporting(t, tillOrigin(t), old)
	i.run()
	plan := i.at("oslo")
	if expect(t, plan, "no value for DOMAIN, which apps a and b require"); strings.Count(plan, "no value for") != 1 {
		t.Error(plan)
	}
}
