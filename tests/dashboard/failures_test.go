package dashboard_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/dashboard/browser"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	tillWith = `apiVersion: apps/v1
kind: Deployment
metadata: {name: till, namespace: default, labels: {atoll.dev/needed-to-trade: "true"}}
spec:
  selector: {matchLabels: {app: till}}
  template:
    metadata: {labels: {app: till}}
    spec:
      containers: [{name: till, %s}]
---
apiVersion: v1
kind: Service
metadata: {name: till, namespace: default}
spec: {selector: {app: till}, ports: [{port: 8080}]}
`
	workingTill = `image: "registry.atoll.test/hello:1", readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 2}`
	// BAD fails the simulated sites. The readiness probe keeps the old pod serving.
	crashingTill = `image: "registry.atoll.test/tool:1", args: [cat, "/BAD/<b>prices.db"], readinessProbe: {tcpSocket: {port: 8080}}`
	crashLine    = "Error: open /BAD/<b>prices.db: no such file or directory"

	// The delete policy removes the pod as soon as the hook has failed.
	failingHook = `apiVersion: batch/v1
kind: Job
metadata: {name: migrate, namespace: default, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: hook-failed}}
spec:
  backoffLimit: 0
  template: {spec: {restartPolicy: Never, containers: [{name: migrate, image: "registry.atoll.test/tool:1", args: [cat, /0042.sql]}]}}
`
	hookLine = "Error: open /0042.sql: no such file or directory"
)

// A real site rolls back a crash loop, a failed hook and a change that stops its trade. The CLI and the page say why.
func TestFailures(t *testing.T) {
	tier.Full(t, 5*time.Minute, tier.Browser)
	if _, err := browser.Find(); err != nil {
		t.Skip(err)
	}
	l := lab.New(t, lab.Options{Binary: binary(t), RestartAfter: time.Second})
	ctx, cancel := lab.Within(12*time.Minute, "the failures of a real site")
	defer cancel()
	at, err := l.StartHub(ctx)
	if err != nil {
		t.Fatal(err)
	}
	h := hubIn(t, at.Dir, at.URL)
	ann, dir, n := h.editor("ann"), t.TempDir(), l.Site(1).Node(1)
	token := h.atoll("fleet", "site", "add", "oslo", "--servers", "0")
	if err := n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.url, "--hub-token", token) }); err != nil {
		t.Fatal(err)
	}
	prints := func(command string, patterns ...string) (out string) {
		t.Helper()
		h.eventually(3*time.Minute, command, func() (err error) {
			out, err = h.try(strings.Fields("fleet " + command)...)
			for _, pattern := range patterns {
				if err == nil && !regexp.MustCompile(pattern).MatchString(out) {
					return fmt.Errorf("no %s in:\n%s", pattern, out)
				}
			}
			return err
		})
		t.Logf("atoll fleet %s\n%s", command, out)
		return out
	}
	good := map[string]string{
		"fleet.yaml": "fleet: 1\n", "till/app.yaml": "{}\n", "till/till.yaml": fmt.Sprintf(tillWith, workingTill),
		"db/app.yaml": "{}\n", "db/Chart.yaml": "{apiVersion: v2, name: db, version: 1.0.0}\n",
		"db/templates/settings.yaml": fmt.Sprintf(settings, "1"), "db/templates/hook.yaml": "",
	}
	h.push(dir, ann, "first", good)
	h.simulate("lab", 2)
	if err := l.Up(ctx); err != nil {
		t.Fatal(err)
	}
	prints("site show oslo", `release r-000001\n`, `Verdict: can trade`, `till +healthy +\w+ +hello:1 `)

	h.push(dir, ann, "till: read the prices from a file", map[string]string{
		"fleet.yaml":     "fleet: 1\nstrategy: {halt: {failures: 3}, progressDeadline: 45s}\n",
		"till/till.yaml": fmt.Sprintf(tillWith, crashingTill), "db/templates/hook.yaml": failingHook,
	})
	prints("site show oslo", `db +rolledBack`, `till +rolledBack +\w+ +hello:1 `)
	failures := []string{
		`(?s)till failed at 1 site:\n  Cause: .*exit code 1\n  Sites: +oslo \(rolled back\)\n  Images: \S+/hello:1 -> \S+/tool:1\n.*\| ` + regexp.QuoteMeta(crashLine),
		`(?s)db failed at 1 site:\n  Cause: +pre-upgrade hook .*\| ` + regexp.QuoteMeta(hookLine),
		`(?s)till failed at 2 sites:.*lab-00000, lab-00001.*none from lab-00000`,
	}
	if out := prints("rollout show r-000002", append(failures, `Halted in wave`)...); strings.Count(out, "that answered") != 1 {
		t.Error("the halt is described more than once")
	}
	prints("site list --image hello:1 -o name", `^lab-00000\nlab-00001\noslo$`)
	prints("site list --image tool -o name", `^lab-00000\nlab-00001$`) // in the hook of db, which only oslo has rolled back
	prints("app show till", `oslo +rolledBack`)

	p := open(t, h.url, 1440, 1100)
	p.must(p.SignIn(h.url+"/ui/", ann))
	p.await(drawn)
	p.click(`a[href="/ui/rollouts/r-000002"]`)
	const panel = "[aria-label=Failures]"
	shown := says(panel, crashLine) + " && " + says(panel, hookLine) + " && " + says(panel, "No lines") + " && " + says(panel, "registry.atoll.test/tool:1")
	p.await(shown + ` && document.querySelector('.failure a[href="/ui/sites/oslo"]') && document.querySelectorAll(".message").length === 1`)
	p.shot("failures")
	p.must(p.Eval(`{ const s = document.querySelector(".failure select"); s.value = "lab-00001"; s.dispatchEvent(new Event("change", {bubbles: true})); }`, nil))
	p.await(says(".failure", "No lines") + ` && document.querySelector(".failure select").value === "lab-00001"`)
	p.visit("/ui/apps/till", says(".versions", "hello:1"))
	p.shot("failures-app")
	p.visit("/ui/sites/oslo", says("[aria-label=Apps]", "hello:1")+" && "+says("[aria-label=Apps]", "tool:1"))
	p.shot("failures-site")

	h.atoll("fleet", "rollout", "undo", "--reason", "the till crashes", "r-000002")
	prints("site show oslo", `release r-000001\n`, `db +healthy`, `till +healthy`, `Verdict: can trade`)
	prints("rollout show r-000002", append(failures, `Undone`)...)
	var details struct {
		Kind     string
		Failures []struct{ Log struct{ Lines []string } }
	}
	out := h.atoll("fleet", "rollout", "show", "r-000002", "-o", "json")
	if err := json.Unmarshal([]byte(out), &details); err != nil || details.Kind != "Rollout" || !strings.Contains(fmt.Sprint(details.Failures), crashLine) {
		t.Errorf("%v: %s", err, out)
	}
	p.must(p.Size(390, 1500))
	p.visit("/ui/rollouts/r-000002", shown+" && document.documentElement.scrollWidth <= innerWidth")
	p.shot("failures-phone")

	t.Log("The till stops answering while a change of db is on probation, so the log is that of another app.")
	good["db/templates/settings.yaml"] = fmt.Sprintf(settings, "3")
	h.push(dir, ann, "db: other settings", good)
	prints("site show oslo", `db +progressing .*waits for proof`)
	makeTill := func(state string) { // by its pod, which the Service drops while the till is sick
		t.Helper()
		const script = `pod=$(atoll kubectl -n default get pods -l app=till -o jsonpath='{.items[0].metadata.name}')
atoll kubectl get --raw /api/v1/namespaces/default/pods/$pod:8080/proxy/`
		out, err := n.Exec(ctx, "sh", "-ec", script+state)
		if err != nil {
			t.Fatal(out, err)
		}
	}
	makeTill("sick")
	prints("site show oslo", `db +progressing .*rolling back`)
	makeTill("well") // the site blames a change only if taking it back has helped
	prints("rollout show r-000003", `(?s)db failed at 1 site:\n  Cause: +the site could not trade .*container till.*\| .*/healthz`)
}
