package render_test

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/checktest"
)

// released renders a repository as a hub did that knew no hazards.
func released(t *testing.T, files fstest.MapFS, sites []render.Site) render.Index {
	t.Helper()
	result, findings := load(files, sites, render.Index{})
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	return result.Index()
}

func TestAHazardRefusesOnlyTheCommitThatBringsIt(t *testing.T) {
	const (
		postgres = `{apiVersion: postgresql.cnpg.io/v1, kind: Cluster, metadata: {name: db, namespace: db, labels: {chart: v1}}, spec: {instances: 3}}`
		hostData = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: db}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}},
  spec: {containers: [{name: db, image: "db:v1", volumeMounts: [{name: v, mountPath: /d}]}], volumes: [{name: v, hostPath: {path: /srv/db}}]}}}}`
		scratch = `{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}},
  spec: {containers: [{name: db, image: "db:v1", volumeMounts: [{name: db-data, mountPath: /d}]}], volumes: [{name: db-data, emptyDir: {}}]}}}}`
		header = `{apiVersion: atoll.dev/v1, kind: SiteSettings, metadata: {name: atoll},
  spec: {trade: {checks: [{name: sale, path: /v1, headers: {Authorization: hunter2}}]}}}`
		pod = `{apiVersion: v1, kind: Pod, metadata: {name: p, labels: {chart: v1}}, spec: {containers: [{name: c, image: "c:1", `
	)
	sites := []render.Site{{Name: "s", Nodes: 3}}
	// Each manifest has a v1, which an urgent fix makes a v2.
	for want, row := range map[string]struct{ file, manifest, from, to string }{
		"replicates asynchronously": {"a/m.yaml", postgres, "instances: 3", "instances: 2"},
		"writes to the node's":      {"a/m.yaml", hostData, "/srv/db", "/srv/sales"},
		"in an emptyDir":            {"a/m.yaml", scratch, "emptyDir: {}", "emptyDir: {sizeLimit: 1Gi}"},
		"secret in clear text":      {"a/m.yaml", header, "hunter2", "hunter3"},
		"would be the text":         {"a/m.yaml", pod + `env: [{name: DB_PASSWORD, value: "${PIN}"}]}]}}`, "PIN", "PUK"},
		"has a leading zero":        {"a/m.yaml", pod + `ports: [{containerPort: 0443}]}]}}`, "0443", "0444"},
		"the chart's default": {"a/templates/m.yaml",
			`{apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {version: v1, pw: {{ .Values.password }} }}`, "pw:", "pin:"},
	} {
		with := func(manifest string) fstest.MapFS {
			files := repoOf("a/app.yaml", "namespace: db\napiVersions: [postgresql.cnpg.io/v1]", row.file, manifest)
			if row.file != "a/m.yaml" {
				files["a/Chart.yaml"] = &fstest.MapFile{Data: []byte("{apiVersion: v2, name: a, version: 1.0.0}")}
				files["a/values.yaml"] = &fstest.MapFile{Data: []byte("password: admin")}
			}
			return files
		}
		files := with(row.manifest)
		before, without := released(t, files, sites), released(t, with(mapWith("c", "")), sites)
		fixed := strings.NewReplacer(": v1}", ": v2}", ":v1", ":v2", "path: /v1", "path: /v2", "version: v1", "version: v2").Replace(row.manifest)
		expectText(t, want+", added", outcomeOf(files, sites, without), "refused: ", want)
		expectText(t, want+", changed", outcomeOf(with(strings.Replace(row.manifest, row.from, row.to, 1)), sites, before), "refused: ", want)
		expectText(t, want+", in a fleet without sites", outcomeOf(files, nil, render.Index{Known: true}), "refused: ", want)
		expectText(t, want+", beside a fix", outcomeOf(with(fixed), sites, before), "!refused: ", "changed", want)
		expectText(t, want+", at a further site", outcomeOf(files, append([]render.Site{{Name: "new"}}, sites...), before), "!refused: ", want)
		expectText(t, want+", without a history", outcomeOf(files, sites, render.Index{}), "!refused: ", want, "the hub refuses it")
	}
}

func TestOnlyADatabaseIsRefusedForItsEmptyDir(t *testing.T) {
	const manifest = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: db}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}},
  spec: {containers: [{name: db, image: "db:1", volumeMounts: [{name: data, mountPath: /var/lib/mysql}]}], volumes: [{name: data, emptyDir: {}}]}}}}`
	for name, row := range map[string]struct{ from, to, want string }{
		"a database's directory": {"", "", "keeps /var/lib/mysql in an emptyDir"},
		"its sockets":            {"/var/lib/mysql", "/var/run/mysqld", "!emptyDir"},
		"beside a claim":         {"volumes: [", "volumes: [{name: c, persistentVolumeClaim: {claimName: c}}, ", "!emptyDir"},
		"a cache":                {"{name: db}", "{name: db, annotations: {fleet.atoll.dev/local-data: accepted}}", "!emptyDir"},
	} {
		files := repoOf("a/app.yaml", "", "a/m.yaml", strings.Replace(manifest, row.from, row.to, 1))
		expectText(t, name, outcomeOf(files, []render.Site{{Name: "s", Nodes: 1}}, render.Index{Known: true}), row.want)
	}
}

func TestAHazardThatNoSiteGetsBlocksNothing(t *testing.T) {
	sites := []render.Site{{Name: "s"}}
	files := repoOf("a/app.yaml", "targets: [{sites: region=south}]", "a/m.yaml", podWith(`{name: DB_PASSWORD, value: "${PIN}"}`))
	before := released(t, files, sites)
	expectText(t, "unused", outcomeOf(files, sites, before), "!refused: ", "would be the text")
	sites[0].Labels = map[string]string{"region": "south"}
	expectText(t, "used", outcomeOf(files, sites, before), "refused: ", "would be the text")
}

func TestAWorkerJudgesHazards(t *testing.T) {
	hub, sites := &render.Renderer{Workers: newWorkers(t, render.Limits{})}, []render.Site{{Name: "oslo"}}
	files := repoOf("a/app.yaml", "", "a/m.yaml", podWith(`{name: DB_PASSWORD, value: "${PIN}"}`))
	for want, previous := range map[int]render.Index{1: {Known: true}, 0: released(t, files, sites)} {
		if _, _, findings := hub.Check(t.Context(), files, sites, previous); len(findings) != want {
			t.Errorf("want %d findings: %v", want, findings)
		}
	}
}

func TestTextThatKustomizeIgnoresRefusesANewApp(t *testing.T) {
	sites := []render.Site{{Name: "s"}}
	files := repoOf("a/app.yaml", "", "a/m.yaml", mapWith("c", ""), "a/kustomization.yaml", "resources: [m.yaml]\n---\nnamePrefix: x-")
	expectText(t, "new", outcomeOf(files, sites, render.Index{Known: true}), "refused: ", "only the first document")
	expectText(t, "old", outcomeOf(files, sites, released(t, files, sites)), "!refused: ", "only the first document")
}

func TestTheExamplesHaveNoHazard(t *testing.T) {
	const examples = "../../manifests/examples/"
	for _, dir := range []string{"fleet", "mosquitto"} {
		root := examples + dir
		if dir != "fleet" { // only an app
			root = t.TempDir()
			checktest.NoError(t, os.CopyFS(root+"/apps/"+dir, os.DirFS(examples+dir)))
			checktest.NoError(t, os.WriteFile(root+"/fleet.yaml", []byte("fleet: 1"), 0o600))
		}
		result, findings := load(os.DirFS(root), nil, render.Index{})
		if len(findings) > 0 {
			t.Fatalf("%s: %v", dir, findings)
		}
		expectText(t, dir, result.Plan.String(), "!the hub refuses it")
	}
}
