package render_test

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/render"
)

func jobFile(spec, pod string) string {
	return fmt.Sprintf("apiVersion: batch/v1\nkind: Job\nspec: {%s template: {spec: {%s containers: [{name: a, image: b}]}}}\n", spec, pod)
}

func TestJobFiles(t *testing.T) {
	container := func(field string) string {
		return strings.Replace(jobFile("", ""), "image: b", "image: b,\n  "+field, 1)
	}
	bomb := "a0: &a0 x\n"
	for i := range 9 {
		bomb += fmt.Sprintf("a%d: &a%[1]d [%s]\n", i+1, strings.Repeat(fmt.Sprintf("*a%d,", i), 9))
	}
	for _, row := range []struct {
		name, file, problem string
		retries             int
	}{
		{name: "no retries unless asked for", file: jobFile("", "restartPolicy: Never,")},
		{name: "backoffLimit", file: jobFile("backoffLimit: 2,", ""), retries: 2},
		{name: "OnFailure", file: jobFile("", "restartPolicy: OnFailure,"), retries: 6},
		{name: "OnFailure without retries", file: jobFile("backoffLimit: 0,", "restartPolicy: OnFailure,")},
		{name: "byte order mark, separators and CRLF", file: "\ufeff" + strings.ReplaceAll("# a Job\n---\n"+jobFile("", "")+"---\n", "\n", "\r\n")},
		{name: "several pods", file: jobFile("completions: 3,", ""), problem: "spec.completions"},
		{name: "Always", file: jobFile("", "restartPolicy: Always,"), problem: "spec.template.spec.restartPolicy"},
		{name: "unknown field", file: jobFile("backofflimit: 1,", ""), problem: "spec.backofflimit"},
		{name: "repeated field", file: jobFile("backoffLimit: 1, backoffLimit: 2,", ""), problem: "backoffLimit"},
		{name: "two objects", file: jobFile("", "") + "---\n" + jobFile("", ""), problem: "2 objects"},
		{name: "empty", problem: "0 objects"},
		{name: "another kind", file: "apiVersion: v1\nkind: Pod\n", problem: "job.yaml:2: kind: is Pod of v1"},
		{name: "a quantity", file: container("resources: {limits: {memory: 512MB}}"), problem: `job.yaml:4: spec.template.spec.containers[0].resources.limits.memory: "512MB" is no quantity`},
		{name: "a number for text", file: container("args: [5]"), problem: "job.yaml:4: spec.template.spec.containers[0].args[0]: "},
		{name: "an undeclared volume", file: container("volumeMounts: [{name: d, mountPath: /d}]"), problem: "job.yaml:4: spec.template.spec.containers[0].volumeMounts[0].name: "},
		{name: "a tab", file: "kind: Job\nspec:\n\ta: b\n", problem: "job.yaml:3: "},
		{name: "aliases of aliases", file: bomb, problem: "aliases"},
		{name: "a variable twice", file: container("env: [{name: A}, {name: A}]")},
		{name: "yes for true", file: container("securityContext: {privileged: yes}")},
		{name: "a projected token", file: jobFile("", "volumes: [{name: t, projected: {defaultMode: 0644, sources: [{serviceAccountToken: {path: t}}]}}],")},
		{name: "copied from a cluster", file: jobFile("", "") + "metadata: {generateName: a-, uid: b, creationTimestamp: 2026-01-02T03:04:05Z}\nstatus: {}\n"},
	} {
		var work runapi.Work
		parsed, err := render.ReadJob("job.yaml", []byte(row.file))
		if err == nil {
			work, _ = runapi.FromJob(parsed)
		}
		if row.problem != "" && !strings.Contains(fmt.Sprint(err), row.problem) {
			t.Errorf("%s: %v", row.name, err)
		}
		if row.problem == "" && (err != nil || work.Retries != row.retries || work.Template.Spec.RestartPolicy != corev1.RestartPolicyNever) {
			t.Errorf("%s: %d retries, %v", row.name, work.Retries, err)
		}
	}
}

func FuzzReadJob(f *testing.F) {
	f.Add(jobFile("backoffLimit: 2,", ""))
	f.Fuzz(func(t *testing.T, file string) {
		if parsed, err := render.ReadJob("job.yaml", []byte(file)); err == nil {
			if work, problems := runapi.FromJob(parsed); len(problems) == 0 && len(work.Template.Spec.Containers) == 0 {
				t.Error("a Job without containers is accepted")
			}
		}
	})
}
