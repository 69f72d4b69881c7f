package render_test

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// tillWith is a Deployment of two restricted pods. container holds further keys, and ends in a comma.
func tillWith(container string) string {
	return `---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: till}, spec: {replicas: 2, selector: {matchLabels: {app: till}},
  template: {metadata: {labels: {app: till}}, spec: {securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}},
    containers: [{` + container + ` name: c, image: "c:1", securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]}}}}
`
}

func configWith(name, key string) string {
	return "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: " + name + "}, data: {" + key + ": x}}\n"
}

func TestPlanWarnsOfDeletedReferences(t *testing.T) {
	reads := func(more string) string {
		return configWith("other", "a") + tillWith("env: [{name: A, valueFrom: {configMapKeyRef: {name: db, key: host"+more+"}}}],")
	}
	sites := []render.Site{{Name: "a"}, {Name: "b"}}
	before := mustRender(t, oneApp("", reads("")+configWith("db", "host")), sites, render.Index{})
	moved := oneApp("", reads(""))
	moved["db/app.yaml"], moved["db/m.yaml"] = &fstest.MapFile{Data: []byte("{}")}, &fstest.MapFile{Data: []byte(configWith("db", "host"))}
	for name, row := range map[string]struct {
		files fstest.MapFS
		want  string
	}{
		"object":   {oneApp("", reads("")), "on 2 sites, app till deletes ConfigMap default/db, without which the pods of Deployment default/till"},
		"key":      {oneApp("", reads("")+configWith("db", "server")), "deletes the key host of ConfigMap default/db"},
		"optional": {files: oneApp("", reads(", optional: true"))},
		"unread":   {files: oneApp("", configWith("other", "a")+tillWith(""))},
		"moved":    {files: moved},
	} {
		got := strings.Join(mustRender(t, row.files, sites, before.Index()).Plan.Warnings, "\n")
		if !strings.Contains(got, row.want) || strings.Contains(got, "cannot start") != (row.want != "") {
			t.Errorf("%s: the warnings are %q, want %q", name, got, row.want)
		}
	}
}

func TestPlanOfTeamBounds(t *testing.T) {
	files := fstest.MapFS{}
	write := func(name, text string) { files[name] = &fstest.MapFile{Data: []byte(text)} }
	var released render.Index
	push := func(team, entry string) *render.Result {
		t.Helper()
		write("fleet.yaml", "fleet: 1\nteams: {"+entry+"}\n")
		fleet, findings := repo.Load(files)
		if len(findings) > 0 {
			t.Fatal(findings)
		}
		rest := render.Renderer{Accepted: true, Made: func(string, string) ([]byte, error) { return nil, nil }}
		result, findings := (&render.Renderer{}).RenderChange(t.Context(), fleet, render.Change{Team: team, Rest: rest}, []render.Site{{Name: "s"}}, released)
		if len(findings) > 0 {
			t.Fatal(findings)
		}
		return result
	}
	memory := func(amount string) string { return "pos: {namespaces: [pos], quota: {limits.memory: " + amount + "}}" }
	write("ledger/app.yaml", "namespace: office\n")
	write("ledger/m.yaml", workloadOf("StatefulSet", "", "ledger", ""))
	write("shared/app.yaml", "namespace: pos\n")
	write("shared/m.yaml", configWith("db", "host"))
	write(".teams/pos/till/app.yaml", "namespace: pos\n")
	write(".teams/pos/till/m.yaml", tillWith("env: [{name: A, valueFrom: {configMapKeyRef: {name: db, key: host}}}],"))
	released = push("", memory("2Gi")).Index()

	expectText(t, "a lower quota", push("", memory("200Mi")).Plan.String(), "quota of 200Mi for limits.memory", "replacing one needs 281Mi")
	expectText(t, "no room to surge", push("", memory("400Mi")).Plan.String(), "an update of Deployment pos/till cannot finish", "562Mi")
	if got := push("", memory("600Mi")).Plan.Warnings; len(got) > 0 {
		t.Errorf("a quota with room for a further pod: %q", got)
	}
	expectText(t, "a further namespace", push("", "pos: {namespaces: [pos, office]}").Plan.String(),
		"take office out of teams.pos.namespaces", "team-pos deletes:\n  - LimitRange pos/atoll-team on 1 site\n")
	write("shared/m.yaml", configWith("db", "server"))
	expectText(t, "another owner's reader", push("", memory("2Gi")).Plan.String(), "app shared deletes the key host")
	write(".teams/pos/till/m.yaml", tillWith("resources: {limits: {memory: 1536Mi}},"))
	expectText(t, "the team's push", push("pos", memory("2Gi")).Plan.String(), "the pods in namespace pos need 3Gi")

	delete(files, ".teams/pos/till/app.yaml")
	delete(files, ".teams/pos/till/m.yaml")
	deletes, leaves, _ := strings.Cut(push("", "").Plan.String(), "team-pos leaves in place:")
	expectText(t, "deleted with the team", deletes, "RoleBinding pos/")
	expectText(t, "kept without the team", leaves, "NetworkPolicy pos/", "ResourceQuota pos/", "ValidatingAdmissionPolicy atoll-team-pos")
}
