package dashboard_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/dashboard/browser"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// till notes every request in its log.
const till = `apiVersion: apps/v1
kind: Deployment
metadata: {name: till, namespace: default}
spec:
  selector: {matchLabels: {app: till}}
  template:
    metadata: {labels: {app: till}}
    spec:
      containers:
        - {name: till, image: "registry.atoll.test/hello:1", env: [{name: VERSION, value: %q}], ports: [{containerPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: till, namespace: default}
spec: {selector: {app: till}, ports: [{port: 8080}]}
`

// A real site in the lab: the page shows what goes on inside of it, and the buttons of a rollout change what it runs.
func TestSite(t *testing.T) {
	tier.Full(t, 2*time.Minute, tier.Browser)
	if _, err := browser.Find(); err != nil {
		t.Skip(err)
	}
	l := lab.New(t, lab.Options{Binary: binary(t), RestartAfter: time.Second})
	ctx, cancel := lab.Within(5*time.Minute, "the dashboard and a real site")
	defer cancel()
	at, err := l.StartHub(ctx)
	if err != nil {
		t.Fatal(err)
	}
	h := hubIn(t, at.Dir, at.URL)
	ann := h.editor("ann")
	token := h.atoll("fleet", "site", "add", "oslo", "--servers", "0", "--label", "region=north", "--timezone", "Europe/Oslo")
	n := l.Site(1).Node(1)
	if err := n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.url, "--hub-token", token) }); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	h.push(dir, ann, "till: first", map[string]string{"fleet.yaml": "fleet: 1\n", "till/app.yaml": "{}\n", "till/till.yaml": fmt.Sprintf(till, "1")})
	h.simulate("lab", 1, "lab=yes")
	if err := l.Up(ctx); err != nil {
		t.Fatal(err)
	}
	onSite := func(args ...string) (string, error) {
		return n.Exec(ctx, append([]string{"atoll", "kubectl"}, args...)...)
	}
	runs := func(version string) {
		t.Helper()
		h.eventually(2*time.Minute, "the site runs version "+version, func() error {
			out, err := onSite("get", "deployment", "till", "-o", "jsonpath={.spec.template.spec.containers[0].env[0].value} {.status.availableReplicas}")
			if err != nil || out != version+" 1" {
				return fmt.Errorf("version and pods: %q, %w", out, err)
			}
			return nil
		})
	}
	runs("1")
	if _, err := n.ExecInput(ctx, []byte(serveFridges(t, l.Site(1))), "atoll", "kubectl", "apply", "-f", "-"); err != nil {
		t.Fatal(err)
	}

	p := open(t, h.url, 1440, 900)
	p.must(p.SignIn(h.url+"/ui/", ann))
	p.await(drawn)
	p.visit("/ui/sites/oslo", `document.querySelector(".answer")?.textContent === "Yes" && document.querySelector("[aria-label=Apps] tbody").textContent.includes("tillhealthy")`)
	p.await(`document.querySelector(".boxes li")?.textContent.includes("n1server · up")`)
	p.await(`document.querySelector("[aria-label=Pods] tbody")?.textContent.includes("Running")`)
	p.await(`document.querySelector("[aria-label=Events] tbody")?.textContent.includes("Pod till-")`)
	p.await(`/dairy.*alarm.*temperature 12.5 <i>°C.*drinks.*silent.*no answer/.test(document.querySelector("[aria-label=Devices] tbody")?.textContent)`)
	p.shot("real-site")
	p.click(`[data-pod^="till-"]`)
	p.await(`document.querySelector(".log").textContent.includes("ready as till-")`)
	if _, err := onSite("get", "--raw", "/api/v1/namespaces/default/services/till:8080/proxy/log?line=receipt-4711"); err != nil {
		t.Fatal(err)
	}
	p.await(`document.querySelector(".log").textContent.includes(" receipt-4711")`)
	p.shot("real-site-log")

	// The lab's shop goes first; the real one waits for a person.
	h.push(dir, ann, "till: second", map[string]string{
		"fleet.yaml": "fleet: 1\nstrategy:\n  waves:\n    - {name: lab, sites: lab=yes, approval: true}\n", "till/till.yaml": fmt.Sprintf(till, "2"),
	})
	p.visit("/ui/rollouts", `document.querySelector("tbody")?.textContent.includes("till: second")`)
	p.click(`tbody a`)
	p.state("waits for approval")
	p.press("hold", "the shop is full")
	p.state("on hold")
	p.press("resume", "it is quiet now")
	p.state("waits for approval")
	runs("1")
	p.press("promote", "the lab sells")
	runs("2")
	h.eventually(2*time.Minute, "the site's verdict on the release", func() error {
		if shown := h.atoll("fleet", "site", "show", "oslo"); !strings.Contains(shown, "release r-000002\n") {
			return fmt.Errorf("the hub shows %s", shown)
		}
		return nil
	})
	p.state("done")
	p.press("undo", "receipts are too long")
	p.state("undone")
	runs("1")

	p.must(p.Dark(true))
	p.visit("/ui/sites/oslo", `document.querySelector("[aria-label=Events] tbody")`)
	p.shot("real-site-dark")
	p.must(p.Size(390, 844))
	p.visit("/ui/sites/oslo", `document.querySelector("[aria-label=Events] tbody") && document.documentElement.scrollWidth <= innerWidth`)
	p.must(p.Eval(`document.querySelector("[aria-label=Pods]").scrollIntoView()`, nil))
	p.shot("real-site-phone")
}
