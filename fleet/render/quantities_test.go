package render_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
)

// podWithMemory has the quantity on line 9.
func podWithMemory(amount string) string {
	return `apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: web
    image: registry.example.com/web:1e999999
    env: [{name: COMMIT, value: "1e999999999"}]
    resources: {limits: {memory: "` + amount + `"}}
`
}

const (
	webChart       = "apiVersion: v2\nname: web\nversion: 1.0.0\n"
	memoryVariable = "variables: {memory: {type: string, default: 1Gi}}\n"
)

// webFleet has a site, and an app web of the platform or of the team t. files are the app's names and contents in turn.
func webFleet(team string, files ...string) fstest.MapFS {
	all := fstest.MapFS{
		"fleet.yaml":   {Data: []byte("fleet: 1\nteams: {t: {namespaces: [n1], variables: [memory]}}\n")},
		"sites/s.yaml": {Data: []byte("site: s1\n")},
	}
	dir, namespace := "web/", "namespace: default\n"
	if team != "" {
		dir, namespace = ".teams/t/web/", "namespace: n1\n"
	}
	all[dir+"app.yaml"] = &fstest.MapFile{}
	for i := 0; i < len(files); i += 2 {
		all[dir+files[i]] = &fstest.MapFile{Data: []byte(files[i+1])}
	}
	all[dir+"app.yaml"].Data = append(all[dir+"app.yaml"].Data, namespace...)
	return all
}

func TestHugeQuantitiesAreRefused(t *testing.T) {
	for _, amount := range []string{"1e999999999", "1e-999999999"} {
		pod := podWithMemory(amount)
		unchecked := strings.Replace(pod, "{name: web}", `{name: web, annotations: {fleet.atoll.dev/schema: "off"}}`, 1)
		for name, files := range map[string][]string{
			"raw":       {"pod.yaml", pod},
			"unchecked": {"pod.yaml", unchecked},
			"kustomize": {"pod.yaml", pod, "kustomization.yaml", "resources: [pod.yaml]\n"},
			"helm":      {"templates/pod.yaml", podWithMemory("{{.Values.m}}"), "Chart.yaml", webChart, "values.yaml", `m: "` + amount + `"`},
			"default":   {"pod.yaml", podWithMemory("${memory}"), "app.yaml", strings.Replace(memoryVariable, "1Gi", `"`+amount+`"`, 1)},
		} {
			for _, team := range []string{"", "t"} {
				_, findings := load(webFleet(team, files...), nil, render.Index{})
				if len(findings) != 1 || !strings.HasPrefix(findings.Error(), "web/"+files[0]+":9: ") || !strings.Contains(findings[0].Text, "out of range") {
					t.Errorf("%s, %s, team %q: %v", amount, name, team, findings)
				}
			}
		}
		quota := fmt.Appendf(nil, "fleet: 1\nteams:\n  t: {namespaces: [n1], quota: {limits.memory: %q}}\n", amount)
		_, findings := load(fstest.MapFS{"fleet.yaml": {Data: quota}}, nil, render.Index{})
		if !strings.HasPrefix(findings.Error(), "fleet.yaml:3: teams.t.quota.limits.memory: the quantity is out of range") {
			t.Errorf("%s in a quota: %v", amount, findings)
		}
		job := "apiVersion: batch/v1\nkind: Job\nspec: {template: {spec: {containers: [{name: a}], overhead: {cpu: %q}}}}\n"
		if _, err := render.ReadJob("job.yaml", fmt.Appendf(nil, job, amount)); !strings.Contains(fmt.Sprint(err), "job.yaml:3: ") {
			t.Errorf("%s in a run: %v", amount, err)
		}
	}
}

func TestAHugeVariableHoldsBackOnlyItsSite(t *testing.T) {
	files := webFleet("", "pod.yaml", podWithMemory("${memory}"), "app.yaml", memoryVariable)
	sites := []render.Site{{Name: "s2", Variables: map[string]any{"memory": "1e-999999999"}}}
	for _, r := range []render.Renderer{{}, {Accepted: true}} {
		_, result, findings := r.Check(t.Context(), files, sites, render.Index{})
		if len(findings) > 0 {
			t.Fatal(findings)
		}
		if strings.Contains(fmt.Sprint(result.Sites["s1"]), "out of range") || !strings.Contains(fmt.Sprint(result.Sites["s2"]), "out of range") {
			t.Errorf("accepted %v: %v", r.Accepted, result.Sites)
		}
	}
}
