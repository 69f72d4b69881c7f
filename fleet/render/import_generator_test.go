package render_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// generator writes an old repository that its tool can deploy, with a random choice of settings.
type generator struct {
	*rand.Rand
	files    texts
	clusters string
	starts   []string // the reference's last arguments
}

func (g *generator) one(choices ...string) string { return choices[g.IntN(len(choices))] }

// some returns about half of the entries of a flow mapping, each with its comma.
func (g *generator) some(entries ...string) (text string) {
	for _, entry := range entries {
		text += g.one("", entry+", ")
	}
	return text
}

// values draws from few keys, so that layers override one another.
func (g *generator) values(from string, more ...string) string {
	value := func() string { return g.one(append(more, from, from, "'007'", "4", "true", "[a, "+from+"]")...) }
	return "{" + g.some("a: "+value(), "b: "+value(), "deep: {"+g.some("c: "+value(), "d: "+value())+"}") + "}"
}

func (g *generator) chart(dir string, more ...string) {
	g.files[dir+"/Chart.yaml"], g.files[dir+"/templates/echo.yaml"] = tillChart, echoTemplate
	g.files[dir+"/values.yaml"] = g.values("default")
	for _, name := range []string{"one", "two", "env/prod", "env/test"} {
		g.files[dir+"/"+name+".yaml"] = g.values(name, more...)
	}
}

func (g *generator) manifests(dir, name, data string) {
	g.files[dir+"/m.yaml"] = strings.Replace(mapWith(name, "k: v, "+data), "}", g.one("", ", namespace: own")+"}", 1)
	g.files[dir+"/d.yaml"] = "# Rancher Fleet takes a file that begins with a brace for JSON.\n" + strings.Replace(cityDeployment, "name: till", "name: "+name, 1)
}

func (g *generator) kustomization(dir, name, data string) {
	g.manifests(dir, name, data)
	g.files[dir+"/kustomization.yaml"] = "{resources: [m.yaml, d.yaml], " + g.some("namePrefix: k-", "namespace: kept",
		"images: [{name: till, "+g.one("newTag: '2'", "newName: other", "newName: other, newTag: '3'")+"}]",
		"configMapGenerator: [{name: g"+name+", literals: [a=b]}]") + "}"
	g.files[dir+"/extra/kustomization.yaml"] = "{apiVersion: kustomize.config.k8s.io/v1alpha1, kind: Component, commonAnnotations: {extra: 'on'}}"
}

const replicasPatch = `patches: [{target: {kind: Deployment}, patch: '[{"op": "add", "path": "/spec/replicas", "value": 2}]'}]`

func (g *generator) flux() {
	variables := func() string {
		return g.some("c: 'in ${CITY}'", "d: '${LANES:=x4}'", "e: '${CITY^^}'", "f: '$${CITY}'", "g: 'a${NONE}'", "h: '${CITY:0:2}'")
	}
	g.kustomization("apps/built", "built", variables())
	g.manifests("apps/plain", "plain", variables())
	g.manifests("apps/plain/old", "old", "")
	g.kustomization("apps/plain/inner", "inner", variables())
	g.files["apps/plain/.sourceignore"] = g.one("", "old/", "old/d.yaml")
	g.chart("chart")
	g.files["apps/chart/r.yaml"] = "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, metadata: {name: till, namespace: flux-system}, spec: {" +
		"chart: {spec: {chart: ./chart, sourceRef: {kind: GitRepository, name: flux-system}, " +
		g.some("valuesFiles: ["+g.some("chart/one.yaml", "chart/values.yaml", "chart/two.yaml")+"]") + "}}, " +
		g.some("targetNamespace: pos", "releaseName: front", "commonMetadata: {labels: {team: pos}}", "values: "+g.values("inline", "'${CITY}'", "'x-${CITY}'", "'${N}'"),
			"valuesFrom: ["+g.some("{kind: ConfigMap, name: settings, valuesKey: CITY, targetPath: deep.c}", "{kind: ConfigMap, name: values}",
				"{kind: ConfigMap, name: settings, valuesKey: 'N', targetPath: b, literal: "+g.one("true", "false")+"}")+"]") + "}}"
	for _, site := range []string{"oslo", "rome"} {
		dir := "clusters/" + site
		g.starts = append(g.starts, site+"="+dir)
		g.files[dir+"/settings.yaml"] = "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: flux-system}, data: {CITY: " + site + ", 'N': '" + g.one("3", "x") + "', " +
			g.some("LANES: x8") + "}}\n---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: values, namespace: flux-system}, data: {values.yaml: \"" + g.values("map") + "\"}}"
		postBuild := func() string {
			return "postBuild: {" + g.some("substituteFrom: [{kind: ConfigMap, name: settings}]", "substitute: {CITY: Bergen}", "substituteStrategy: Always") + "}"
		}
		edits := func() string {
			return g.some(postBuild(), "targetNamespace: moved", "namePrefix: f-", "nameSuffix: -z", replicasPatch, "commonMetadata: {labels: {team: pos}}",
				"images: [{name: till, "+g.one("newTag: '9'", "newName: mirror/till")+"}]")
		}
		g.files[dir+"/apps.yaml"] = fluxSync("plain", edits()+"path: apps/plain") + fluxSync("chart", g.some(postBuild())+"path: apps/chart") +
			g.one("", fluxSync("built", edits()+g.some("ignoreMissingComponents: true, components: [extra, none]")+"path: ./apps/built"))
	}
}

func (g *generator) argoSource(env string) string {
	source := ownRepository + ", "
	switch g.IntN(3) {
	case 0:
		return source + "path: plain, directory: {" + g.some("recurse: true", "exclude: '"+g.one("d.yaml", "*/m.yaml", "{old/*,m.yaml}")+"'", "include: '*.yaml'") + "}"
	case 1:
		return source + "path: built, kustomize: {" + g.some("namePrefix: a-", "nameSuffix: -z", "namespace: moved", replicasPatch, "commonLabels: {app: $ARGOCD_APP_NAMESPACE}",
			"labelWithoutSelector: true", "commonAnnotations: {at: '$ARGOCD_APP_NAME'}", "commonAnnotationsEnvsubst: true", "ignoreMissingComponents: true, components: [extra, none]",
			"images: ['"+g.one("till:7", "till=mirror/till", "till=mirror/till:8")+"']") + "}"
	}
	return source + "path: chart, helm: {ignoreMissingValueFiles: true, " + g.some("releaseName: front", "values: \""+g.values("text")+"\"", "valuesObject: "+g.values("object"),
		"valueFiles: ["+g.some("two.yaml", "'env/"+env+".yaml'", "none.yaml", "'"+g.one("env/*.yaml", "**/t*o.yaml", "**/prod.yaml")+"'", "/chart/one.yaml")+"]",
		"parameters: ["+g.some("{name: a, value: '5', forceString: true}", "{name: a, value: '6'}", "{name: deep.c, value: 'x,$ARGOCD_APP_NAME$$$NONE'}")+"]",
		"fileParameters: [{name: b, path: one.yaml}]") + "}"
}

func (g *generator) argo() {
	g.chart("chart")
	g.kustomization("built", "built", "")
	g.manifests("plain", "plain", "")
	g.manifests("plain/"+g.one("old", ".hidden"), "old", "")
	g.files["plain/job.yaml"] = g.one("", "# +argocd:skip-file-rendering\n") + mapWith("job", "")
	g.clusters, g.starts = argoClusters(5), []string{"argocd/all.yaml"}
	for i := range 3 {
		g.files[fmt.Sprintf("shops/%sshop-%d/config.yaml", g.one("", "north/"), i)] = fmt.Sprintf("{name: shop-%d, env: %s}", i, g.one("prod", "test"))
	}
	goTemplate := g.one("true", "false")
	p := func(name string) string { return "{{" + map[string]string{"true": "."}[goTemplate] + name + "}}" }
	clusters := "{clusters: {selector: {" + g.one("matchLabels: {env: prod}", "matchExpressions: [{key: env, operator: Exists}]") + "}, values: {env: '" + p("metadata.labels.env") + "'}}}"
	list := "{list: {elements: [{name: shop-1, env: test}, {name: shop-4, env: prod}]}" + g.one("", ", selector: {matchLabels: {env: prod}}") + "}"
	generator, env := clusters, p("values.env")
	switch g.IntN(5) {
	case 0:
		generator, env = list, p("env")
	case 1:
		generator, env = "{git: {"+ownRepository+", files: [{path: '"+g.one("shops/*/config.yaml", "shops/**/config.yaml", "shops/**/shop-1/*.yaml")+"'}]}}", p("env")
	case 2:
		generator = "{matrix: {generators: [{list: {elements: [{wanted: " + g.one("prod", "test") + "}]}}, " +
			"{clusters: {selector: {matchLabels: {env: '" + p("wanted") + "'}}, values: {env: '" + g.one(p("wanted"), p("metadata.labels.env")) + "'}}}]}}"
	case 3:
		// Argo CD panics if a list changes a cluster generator's values for a Go template.
		generator, env = "{merge: {mergeKeys: [name], generators: ["+list+", {list: {elements: [{name: shop-4, env: test}, {name: shop-2, env: test}]}}]}}", p("env")
	}
	const synced = "syncPolicy: {automated: {prune: true}}, "
	g.files["argocd/all.yaml"] = argoObject("ApplicationSet", "till", "goTemplate: "+goTemplate+", generators: ["+generator+"], template: {metadata: {name: 'till-"+p("name")+"'}, "+
		"spec: {"+synced+"destination: {name: '"+p("name")+"', namespace: '"+g.one("shop", env)+"'}, source: {"+g.argoSource(env)+"}}}") +
		argoApp("office", "source: {"+g.argoSource("prod")+"}")
}

func (g *generator) rancherTarget() string {
	return g.one("clusterSelector: {}", "clusterSelector: {matchLabels: {env: prod}}", "clusterGroup: north", "clusterName: rome", "clusterGroupSelector: {matchLabels: {cold: 'yes'}}",
		"clusterGroup: north, clusterSelector: {matchLabels: {env: test}}", "clusterSelector: {matchExpressions: [{key: env, operator: NotIn, values: [prod]}]}")
}

func (g *generator) rancher() {
	object := func(kind, metadata, spec string) {
		g.clusters += "---\n{apiVersion: fleet.cattle.io/v1alpha1, kind: " + kind + ", metadata: {" + metadata + "}, spec: {" + spec + "}}\n"
	}
	for _, name := range []string{"oslo", "rome", "bodo", "local"} {
		workspace := map[bool]string{true: "fleet-local", false: "fleet-default"}[name == "local"]
		object("Cluster", "name: "+name+", namespace: "+workspace+", labels: {env: "+g.one("prod", "test")+", side: "+g.one("north", "south")+"}", "templateValues: {lanes: "+g.one("2", "3")+"}")
	}
	object("ClusterGroup", "name: north, namespace: fleet-default, labels: {cold: 'yes'}", "selector: {matchLabels: {side: north}}")
	object("ClusterGroup", "name: default, namespace: fleet-local", "selector: {}")
	const repo = "repo: 'https://git.example.com/shops', "
	object("GitRepo", "name: shops, namespace: fleet-default", repo+g.some("targetNamespace: forced")+"targets: [{"+g.rancherTarget()+"}, {"+g.rancherTarget()+"}], "+
		g.one("paths: [apps]", "paths: ['apps/*']", "paths: [/apps/Till_1, apps/plain]", "bundles: [{base: apps/Till_1, options: live.yaml}, {base: apps/built}]"))
	object("GitRepo", "name: office, namespace: fleet-local", repo+"paths: [apps/plain]")
	options := func(own func() string) string {
		namespaces := func() string {
			return g.one("", "", "namespace: "+g.one("a", "b")+", ", "defaultNamespace: "+g.one("c", "d")+", ")
		}
		entry := func() string {
			return "{" + namespaces() + g.one(own(), own(), own(), "doNotDeploy: true") + ", " + g.rancherTarget() + "}"
		}
		return "{" + namespaces() + g.some("targetCustomizationMode: AllMatches", "targetCustomizations: ["+g.some(entry(), entry(), entry())+"]") +
			g.one("", "", "", "overrideTargets: [{"+g.rancherTarget()+"}], ") + own() + "}"
	}
	templates := []string{"'${ .ClusterName }'", "'x-${ .ClusterLabels.env }'", "'${ .ClusterValues.lanes }'", "global.fleet.clusterLabels.side"}
	g.chart("apps/Till_1/chart", templates[g.IntN(5):]...)
	for _, file := range []string{"fleet.yaml", "live.yaml"} {
		g.files["apps/Till_1/"+file] = options(func() string {
			return "helm: {chart: chart, " + g.one("", "", "", "templateValues: {b: '${ .ClusterValues.lanes }'}, ") +
				g.some("releaseName: "+g.one("front", "back"), "values: "+g.values("inline", templates[g.IntN(5):]...), "valuesFiles: ["+g.some("chart/one.yaml", "chart/two.yaml")+"]") + "}"
		})
	}
	g.kustomization("apps/built/a", "built", "")
	g.kustomization("apps/built/b", "built", "from: b")
	g.files["apps/built/fleet.yaml"] = options(func() string { return "kustomize: {dir: " + g.one("a", "b") + "}" })
	g.manifests("apps/plain", "plain", "")
	g.manifests("apps/plain/old", "old", "")
	g.files["apps/plain/.fleetignore"] = g.one("", "old/", "old/*", "o?d", "old/d.yaml", "d.yaml")
	g.files["apps/plain/overlays/patched/m_patch.yaml"] = g.one("data: {k: patched}", `[{"op": "add", "path": "/data/new", "value": "x"}]`)
	g.files["apps/plain/overlays/replaced/m.yaml"] = mapWith(g.one("plain", "other"), "k: replaced")
	g.files["apps/plain/fleet.yaml"] = options(func() string { return "yaml: {overlays: [" + g.some(g.one("patched", "replaced")) + "]}" })
}
