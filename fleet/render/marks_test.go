package render_test

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
)

func markedMap(annotations string) string {
	return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: keys, annotations: {" + annotations + "}}\ndata: {run: 'echo ${site}'}\n"
}

func markedJob(name, annotations string) string {
	return "---\napiVersion: batch/v1\nkind: Job\nmetadata: {" + name + ", annotations: {" + annotations + "}}\n" +
		"spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: 'tool:1'}]}}}\n"
}

const onceClaim = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, annotations: {kustomize.toolkit.fluxcd.io/ssa: IfNotPresent}}, " +
	"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}"

// indexOf is a commit as a release before the next one. An accepted commit is not checked, like one of an older hub.
func indexOf(t *testing.T, files fstest.MapFS) render.Index {
	t.Helper()
	_, result, findings := (&render.Renderer{Accepted: true}).Check(t.Context(), files, nil, render.Index{})
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	return result.Index()
}

func TestMarksOfOtherTools(t *testing.T) {
	const flux, argo = "kustomize.toolkit.fluxcd.io/", "argocd.argoproj.io/"
	cleanUp := markedJob("name: drop", argo+"hook: PostDelete")
	for name, row := range map[string]struct {
		files fstest.MapFS
		want  string // parts, with | between them
	}{
		"Flux's prune":          {rawRepo("", markedMap(flux+"prune: disabled")), `accepted|"fleet.atoll.dev/prune":"never"|!warning`},
		"Argo's prune":          {rawRepo("", markedMap(argo+"sync-options: 'ServerSideApply=true, Prune=false'")), `"fleet.atoll.dev/prune":"never"|!warning`},
		"atoll's mark wins":     {rawRepo("", markedMap(flux+"ssa: Ignore, fleet.atoll.dev/drift: merge")), `"fleet.atoll.dev/drift":"merge"`},
		"no substitution":       {rawRepo("", markedMap(flux+"substitute: disabled")), "echo ${site}|!warning"},
		"force":                 {rawRepo("", markedMap(argo+"sync-options: 'Force=true,Replace=true'")), `"fleet.atoll.dev/force":"enabled"|!warning`},
		"replace":               {rawRepo("", markedMap(argo+"sync-options: Replace=true")), "accepted|Replace=true has no effect"},
		"created once":          {rawRepo("", markedMap(flux+"ssa: IfNotPresent")), "refused|overwrite|drift: merge"},
		"its remedy":            {rawRepo("", markedMap(flux+"ssa: IfNotPresent, fleet.atoll.dev/drift: merge")), "accepted|!warning"},
		"a claim created once":  {rawRepo("", onceClaim), `accepted|"fleet.atoll.dev/drift":"merge"|!has no effect`},
		"a delete hook":         {rawRepo("", cleanUp), "refused: web/raw/m.yaml:4|when it installs|runHooks: true"},
		"a skipped object":      {rawRepo("", markedMap(argo+"hook: Skip")), "refused|leaves the object out"},
		"a migration":           {rawRepo("", markedJob("name: migrate", argo+"hook: PreSync")), "accepted|warning|runHooks: true"},
		"Helm's in a raw app":   {rawRepo("", markedJob("name: migrate", "helm.sh/hook: pre-upgrade")), "accepted|warning|runHooks: true"},
		"Helm's wins in charts": {chartRepo("", markedJob("name: migrate", "helm.sh/hook: pre-upgrade, "+argo+"hook: PostDelete")), `"events":["pre-upgrade"]|!warning`},
		"one wave":              {rawRepo("", markedMap(argo+"sync-wave: '2'")), "accepted|!warning"},
		"two waves":             {rawRepo("", markedMap(argo+"sync-wave: '2'")+markedJob("name: a", "")), "accepted|sync-wave|dependsOn"},
		"Sync before PostSync": {rawRepo("runHooks: true", markedMap(argo+"sync-wave: '1'")+
			markedJob("name: smoke", argo+"hook: PostSync, "+argo+"sync-wave: '-5'")+markedJob("name: migrate", argo+"hook: Sync")),
			`accepted|"hooks":[{"events":["post-install","post-upgrade"],"weight":-1000000|the Sync hook migrate runs after|PreSync`},
		"hooks that run": {rawRepo("runHooks: true", markedMap(argo+"hook: Skip")+cleanUp+
			markedJob("generateName: migrate-", argo+"hook: PreSync, "+argo+"sync-wave: '-1', "+argo+"hook-delete-policy: HookSucceeded")),
			`"objects":[],"hooks":[{"events":["pre-install","pre-upgrade"],"weight":-1,"delete":["hook-succeeded"]|"events":["post-delete"]|!keys|!warning`},
	} {
		t.Run(name, func(t *testing.T) {
			expect(t, outcome(t, &render.Renderer{}, row.files, render.Index{}), strings.Split(row.want, "|")...)
		})
	}
	t.Run("what is released gets a warning", func(t *testing.T) {
		files := rawRepo("", cleanUp)
		expect(t, outcome(t, &render.Renderer{}, files, indexOf(t, files)), "accepted", "warning", "runHooks: true")
		expect(t, outcome(t, &render.Renderer{}, rawRepo("", markedMap(flux+"prune: disabled")), indexOf(t, rawRepo("", markedMap("")))),
			"warning", "takes effect with this release")
	})
	t.Run("a kept object is no deletion", func(t *testing.T) {
		before := indexOf(t, rawRepo("", greeting+"---\n"+markedMap(flux+"prune: disabled")))
		expect(t, outcome(t, &render.Renderer{}, rawRepo("", greeting), before), "leaves in place", "!deletes")
	})
	t.Run("a site that renders the chart keeps the object too", func(t *testing.T) {
		files := chartRepo("", markedMap(argo+"sync-options: Prune=false, id: {{ randAlpha 8 }} "))
		_, result, findings := (&render.Renderer{}).Check(t.Context(), files, nil, render.Index{})
		if len(findings) > 0 {
			t.Fatal(findings)
		}
		expect(t, string(result.Bundles[result.Variants[0].Digest]), `\"fleet.atoll.dev/prune\":\"never\"`)
	})
}
