package render_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
)

// repoOf is a repository of pairs of names and contents.
func repoOf(files ...string) fstest.MapFS {
	m := fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1\n")}}
	for i := 0; i < len(files); i += 2 {
		m[files[i]] = &fstest.MapFile{Data: []byte(files[i+1])}
	}
	return m
}

func workloadOf(kind, metadata, label, podSpec string) string {
	return fmt.Sprintf(`apiVersion: apps/v1
kind: %s
metadata: {name: till%s}
spec:
  selector: {matchLabels: {app: %s}}
  template:
    metadata: {labels: {app: %[3]s}}
    spec: {containers: [{name: c, image: "c:1"}]%s}
`, kind, metadata, label, podSpec)
}

func claimOf(metadata, size string) string {
	return "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: data" + metadata + "}\n" +
		"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: '" + size + "'}}}\n"
}

func serviceOf(name, spec string) string {
	return "apiVersion: v1\nkind: Service\nmetadata: {name: " + name + "}\nspec: {" + spec + "}\n"
}

// outcomeOf is the plan, or the findings after "refused: ".
func outcomeOf(files fstest.MapFS, sites []render.Site, previous render.Index) string {
	r, findings := load(files, sites, previous)
	if len(findings) > 0 {
		return "refused: " + findings.Error()
	}
	return r.Plan.String()
}

// expectText checks for each text, or with a leading ! for its absence.
func expectText(t *testing.T, name, got string, want ...string) {
	t.Helper()
	for _, text := range want {
		text, absent := strings.CutPrefix(text, "!")
		if strings.Contains(got, text) == absent {
			t.Errorf("%s: contains %q is %v:\n%s", name, text, absent, got)
		}
	}
}

func TestUpdates(t *testing.T) {
	const (
		force = ", annotations: {fleet.atoll.dev/force: enabled}"
		job   = "apiVersion: batch/v1\nkind: Job\nmetadata: {name: j}\n" +
			"spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: 'c:1'}]}}}\n"
		port = "type: LoadBalancer, ports: [{port: 8100}]"
	)
	deployment := workloadOf("Deployment", "", "a", "")
	passes := []string{"!refused", "!warning", "!deletes"}
	sites := []render.Site{{Name: "s1"}, {Name: "s2"}}
	for name, row := range map[string]struct {
		app, before, after string
		want               []string
	}{
		"Recreate":            {"", deployment, deployment + "  strategy: {type: Recreate}\n", passes},
		"claim grows":         {"", claimOf("", "1Gi"), claimOf("", "2Gi"), passes},
		"changed Job":         {"", job, strings.Replace(job, "c:1", "c:2", 1), passes},
		"allowed in app.yaml": {"allow: {schema: [PersistentVolumeClaim/data]}", claimOf("", "2Gi"), claimOf("", "1Gi"), passes},
		"needless force":      {"", claimOf("", "1Gi"), claimOf(force, "2Gi"), passes},
		"renamed Service":     {"", serviceOf("old", port), serviceOf("new", port), []string{"!refused", "- Service default/old on 2 sites\n"}},
		"selector": {"", deployment, workloadOf("Deployment", "", "b", ""), []string{
			"refused: till/m.yaml:5: spec.selector: Deployment default/till: cannot be changed at site s1 and 1 more: field is immutable",
			"`fleet.atoll.dev/force: enabled` (directly or through patches in till/app.yaml)", "!allowDelete",
		}},
		"forced selector": {"", deployment, workloadOf("Deployment", force, "b", ""), []string{
			"+0 ~1 -1", "till deletes:\n  - Deployment default/till on 2 sites (created again, because of fleet.atoll.dev/force)",
		}},
		"forced, but kept": {"", deployment, workloadOf("Deployment", force+", labels: {fleet.atoll.dev/prune: never}", "b", ""), []string{
			"refused", "after a release has removed `fleet.atoll.dev/prune: never`",
		}},
		"claim shrinks": {"", claimOf("", "2Gi"), claimOf("", "1Gi"), []string{
			"refused: till/m.yaml:4: spec.resources.requests.storage", "allowDelete: [PersistentVolumeClaim]", "data of a deleted claim is lost",
		}},
		"forced claim": {"", claimOf("", "2Gi"), claimOf(force, "1Gi"), []string{"refused", "guards.allowDelete does not name that kind"}},
		"forced claim, allowed": {"guards: {allowDelete: [PersistentVolumeClaim]}", claimOf("", "2Gi"), claimOf(force, "1Gi"), []string{
			"- PersistentVolumeClaim default/data on 2 sites (created again",
		}},
	} {
		before := mustRender(t, oneApp(row.app, row.before), sites, render.Index{})
		expectText(t, name, outcomeOf(oneApp(row.app, row.after), sites, before.Index()), row.want...)
	}
}

func TestUpdateByAVariableOfOneSiteAmongMany(t *testing.T) {
	files := oneApp("variables: {size: {type: string, default: 2Gi}}", claimOf(", labels: {site: '${site}'}", "${size}"))
	sites := make([]render.Site, 1000)
	for i := range sites {
		sites[i].Name = fmt.Sprintf("s%04d", i)
	}
	before := mustRender(t, files, sites, render.Index{}).Index()
	sites[900].Variables = map[string]any{"size": "3Gi"}
	expectText(t, "grows", outcomeOf(files, sites, before), "!refused", "!warning")
	sites[901].Variables = map[string]any{"size": "1Gi"}
	expectText(t, "shrinks", outcomeOf(files, sites, before), "refused", "cannot be changed at site s0901: ")
}

// After a failed or halted release, sites run something other than what they were assigned or what Git has.
func TestUpdatesStartFromWhatSitesRun(t *testing.T) {
	sites := []render.Site{{Name: "s1"}, {Name: "s2"}}
	small := mustRender(t, oneApp("", claimOf("", "1Gi")), sites, render.Index{})
	large := mustRender(t, oneApp("", claimOf("", "2Gi")), sites, render.Index{})
	large.Bundles[small.Variants[0].Digest] = small.Bundles[small.Variants[0].Digest]
	current := render.Running{Bundle: large.Variants[0].Digest}
	rolledBack := render.Running{Bundle: small.Variants[0].Digest, Behind: true, Unapplied: true}
	neverApplied := render.Running{Behind: true, Unapplied: true}
	for name, row := range map[string]struct {
		s1, s2 render.Running
		want   []string
	}{
		"failed everywhere":    {rolledBack, rolledBack, []string{"!refused", "!warning"}},
		"never applied":        {neverApplied, neverApplied, []string{"!refused", "!warning"}},
		"halted after s1":      {current, rolledBack, []string{"!refused", "warning: ", "cannot be changed at site s1: "}},
		"failed to grow at s2": {current, render.Running{Bundle: current.Bundle, Unhealthy: true}, []string{"!refused", "where it failed to grow"}},
		"done":                 {current, current, []string{"refused"}},
	} {
		index := large.Index()
		index.Running = func(site, _ string) render.Running {
			return map[string]render.Running{"s1": row.s1, "s2": row.s2}[site]
		}
		expectText(t, name, outcomeOf(oneApp("", claimOf(", labels: {fixed: too}", "1Gi")), sites, index), row.want...)
	}
}

func TestPlanListsEveryRemoval(t *testing.T) {
	settings := func(name, metadata string) string {
		return "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name + metadata + "}\n"
	}
	sites := []render.Site{{Name: "s"}}
	stays := settings("stays", "")
	all := stays
	for i := range 60 {
		all += settings(fmt.Sprint("c", i), "")
	}
	before := mustRender(t, oneApp("", all), sites, render.Index{})
	text := outcomeOf(oneApp("guards: {maxDeletePercent: 100}", stays), sites, before.Index())
	if n := strings.Count(text, "  - ConfigMap"); n != 60 {
		t.Errorf("%d of 60 deletions are listed:\n%s", n, text)
	}

	all = stays + settings("goes", "") + settings("serial", ", annotations: {helm.sh/resource-policy: keep}") +
		settings("licence", ", labels: {fleet.atoll.dev/prune: never}")
	before = mustRender(t, oneApp("", all), sites, render.Index{})
	expectText(t, "kept", outcomeOf(oneApp("", stays), sites, before.Index()), "+0 ~0 -1",
		"till deletes:\n  - ConfigMap default/goes on 1 site\n\ntill leaves in place:\n",
		"default/licence on 1 site (kept: fleet.atoll.dev/prune: never)", "default/serial on 1 site (kept: helm.sh/resource-policy: keep)")
}

func TestRevertOfAStorageVersionIsAccepted(t *testing.T) {
	definition := func(versions string) string {
		versions = strings.ReplaceAll(versions, "}", ", served: true, schema: {openAPIV3Schema: {type: object}}}")
		return "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.example.com}, " +
			"spec: {group: example.com, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [" + versions + "]}}\n"
	}
	sites := []render.Site{{Name: "s1"}}
	upgraded := mustRender(t, oneApp("", definition("{name: v1, storage: false}, {name: v2, storage: true}")), sites, render.Index{})
	outcome := outcomeOf(oneApp("", definition("{name: v1, storage: true}")), sites, upgraded.Index())
	expectText(t, "revert", outcome, "!refused", "!allowDelete", "a site keeps that version")
}
