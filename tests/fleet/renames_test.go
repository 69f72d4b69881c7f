package fleet_test

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// renamed is an app whose Service keeps its name, while the Deployment and its ConfigMap have the release's version in
// theirs. With alone, the pods of two releases cannot share a node.
func renamed(app string, port int, version, settings string, alone bool) string {
	affinity := ""
	if alone {
		affinity = fmt.Sprintf("podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: %s}}}]}", app)
	}
	return fmt.Sprintf(`{apiVersion: v1, kind: ConfigMap, metadata: {name: %[1]s-%[2]s}, data: {VERSION: %[2]s, LANES: "${lanes}", %[3]s}}
---
{apiVersion: v1, kind: Service, metadata: {name: %[1]s}, spec: {type: LoadBalancer, selector: {name: %[1]s-%[2]s}, ports: [{port: %[4]d, targetPort: 8080}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s-%[2]s}
spec:
  selector: {matchLabels: {name: %[1]s-%[2]s}}
  template:
    metadata: {labels: {app: %[1]s, name: %[1]s-%[2]s}}
    spec:
      terminationGracePeriodSeconds: 3
      affinity: {%[5]s}
      containers:
        - name: main
          image: registry.atoll.test/hello:1
          envFrom: [{configMapRef: {name: %[1]s-%[2]s}}]
          readinessProbe: {httpGet: {path: /readyz, port: 8080}, periodSeconds: 1}
`, app, version, settings, port, affinity)
}

// argoHook is a Job that Argo CD would run in a phase.
func argoHook(name, phase string) string {
	return fmt.Sprintf(`{apiVersion: batch/v1, kind: Job, metadata: {name: %s, annotations: {argocd.argoproj.io/hook: %s}},
  spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: "registry.atoll.test/hello:1", args: [once]}]}}}}
`, name, phase)
}

// A release renames a Deployment and its ConfigMap. The till answers every request, whether the successor never
// becomes ready or only slowly. The same pushes take an app with Argo CD's hooks from its installation to its removal.
func TestRenamedWorkloads(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	const tillPort, scalePort = 8102, 8103
	l := lab.New(t, lab.Options{Binary: binary(t), RestartAfter: time.Second})
	h := hubInLab(t, l)
	h.start()
	s := reconciledSite{t, l.Site(1).Node(1), h, newWorktree(h, "ann")}
	has := func(kinds string, want ...string) {
		t.Helper()
		eventually(t, time.Minute, "the site's "+kinds, func() error {
			got, err := onNode(t, s.node, "atoll", "kubectl", "get", kinds, "-o", "jsonpath={.items[*].metadata.name}")
			if err != nil || got != strings.Join(want, " ") {
				return fmt.Errorf("%q, want %q: %w", got, want, err)
			}
			return nil
		})
	}
	waitFor := func(want int) {
		t.Helper()
		out, code := h.exitOf("fleet", "rollout", "show", "--wait", "--timeout", "2m", strings.TrimSpace(s.repo.git("rev-parse", "HEAD")))
		if code != want {
			t.Errorf("--wait ends with %d, want %d:\n%s", code, want, out)
		}
	}
	const lanes = "variables: {lanes: {type: int, default: 4}}\n"
	s.push("first", map[string]string{
		"fleet.yaml":              "fleet: 1\nstrategy: {progressDeadline: 30s}\n",
		"apps/till/app.yaml":      lanes,
		"apps/till/objects.yaml":  renamed("till", tillPort, "a", "", false),
		"apps/scale/app.yaml":     lanes,
		"apps/scale/objects.yaml": renamed("scale", scalePort, "a", "", true),
		"apps/books/app.yaml":     "runHooks: true\n",
		"apps/books/objects.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: books}}\n---\n" + argoHook("migrate", "PreSync") + "---\n" + argoHook("drop", "PostDelete"),
	})
	enrolBehindAProxy(t, l, h, reconciledName)
	s.explains("", "it runs r-000001")
	s.answers(tillPort, "/env?name=LANES", "4")
	has("jobs", "migrate")

	stop := watchFromLAN(t, s.node, "two renames", tillPort)
	s.push("never ready", map[string]string{"apps/till/objects.yaml": renamed("till", tillPort, "b", "READY_AFTER: 1h", false)})
	s.explains("", "till: rolled back")
	waitFor(3)
	s.answers(tillPort, "/env?name=VERSION", "a")
	has("deployments", "scale-a", "till-a")

	// The default guard keeps two of three objects, and so the pod that is in its successor's way.
	s.push("guarded", map[string]string{"apps/scale/objects.yaml": renamed("scale", scalePort, "b", "", true)})
	s.explains("scale", "anti-affinity", "the old objects still run", "guards.maxDeletePercent")

	const unguarded = lanes + "guards: {maxDeletePercent: 100}\n"
	s.push("slow", map[string]string{
		"apps/till/app.yaml":      unguarded,
		"apps/till/objects.yaml":  renamed("till", tillPort, "c", "READY_AFTER: 8s", false),
		"apps/scale/app.yaml":     unguarded,
		"apps/scale/objects.yaml": renamed("scale", scalePort, "c", "", true),
	})
	waitFor(0)
	s.answers(tillPort, "/env?name=VERSION", "c")
	s.answers(scalePort, "/env?name=VERSION", "c")
	has("deployments", "scale-c", "till-c")
	has("configmaps", "books", "kube-root-ca.crt", "scale-c", "till-c")
	stop()

	s.push("for no site", map[string]string{
		"apps/kiosk/app.yaml":     "targets: [{sites: format=airport}]\n",
		"apps/kiosk/objects.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: kiosk}}\n",
	})
	waitFor(0)

	s.repo.git("rm", "-rq", "apps/books")
	s.push("no books", map[string]string{})
	has("jobs", "drop", "migrate")
}

func (h *hubProcess) exitOf(args ...string) (string, int) {
	h.t.Helper()
	out, _, err := h.try(args...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return out, exit.ExitCode()
	}
	noError(h.t, err)
	return out, 0
}
