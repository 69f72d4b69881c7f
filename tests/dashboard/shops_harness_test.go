package dashboard_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
)

// webApp takes a name, a version and the path of the readiness probe. The app is within a team's bounds.
const webApp = `apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: %[1]s
          image: registry.atoll.test/hello:1
          env: [{name: VERSION, value: %[1]s-%[2]s}]
          readinessProbe: {httpGet: {path: %[3]s, port: 8080}, periodSeconds: 3, timeoutSeconds: 3}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec: {selector: {app: %[1]s}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: %[1]s}
spec:
  rules:
    - host: %[1]s.test
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: %[1]s, port: {number: 80}}}}]}
`

// brokenVersion of a webApp never becomes ready.
const brokenVersion = "broken"

// owner is the platform or a team: a user with a clone of a repository.
type owner struct {
	hub                   *realHub
	dir, token, namespace string
}

// newTeam returns a team's operator, once the team's repository accepts that user.
func (h *realHub) newTeam(team string) owner {
	h.t.Helper()
	user := team + "-dev"
	o := owner{hub: h, dir: h.t.TempDir(), token: h.atoll("fleet", "user", "create", user), namespace: team}
	h.atoll("fleet", "user", "grant", user, "--team", team, "--role", "operator")
	h.initRepository(o.dir, team, user, o.token)
	h.eventually(time.Minute, "the grant of "+user, func() error {
		_, err := h.tryGit(o.dir, "ls-remote", "hub")
		return err
	})
	return o
}

var printedRollout = regexp.MustCompile(`Rollout (r-\S+): (.*\S)`)

// release pushes a version of a webApp, with further lines of app.yaml, and returns the one rollout that git printed.
func (o owner) release(app, version, appFile string) string {
	o.hub.t.Helper()
	probe := "/healthz"
	if version == brokenVersion {
		probe = "/missing"
	}
	out := o.push(app+": version "+version, map[string]string{
		app + "/app.yaml": "namespace: " + o.namespace + "\n" + appFile, app + "/web.yaml": fmt.Sprintf(webApp, app, version, probe),
	})
	found := printedRollout.FindAllStringSubmatch(out, -1)
	if len(found) != 1 || found[0][2] != app {
		o.hub.t.Fatalf("the push made the rollouts %q, want one of %s alone", found, app)
	}
	return found[0][1]
}

func (o owner) push(message string, files map[string]string) string {
	o.hub.t.Helper()
	out := o.hub.push(o.dir, o.token, message, files)
	o.hub.t.Logf("git push of %q\n%s", message, out)
	return out
}

// shop is a real site of one node.
type shop struct {
	hub  *realHub
	name string
	site *lab.Site
}

func (h *realHub) addShop(site *lab.Site, name, label string) shop {
	h.t.Helper()
	token := h.atoll("fleet", "site", "add", name, "--servers", "0", "--label", label)
	err := site.Node(1).Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.url, "--hub-token", token) })
	if err != nil {
		h.t.Fatal(err)
	}
	return shop{h, name, site}
}

// serves waits until a client on the shop's LAN gets all of the versions, each written as APP-VERSION.
func (s shop) serves(versions ...string) {
	s.hub.t.Helper()
	router, err := s.site.RouterPID()
	if err != nil {
		s.hub.t.Fatal(err)
	}
	s.hub.eventually(5*time.Minute, fmt.Sprint(s.name, " serves ", versions), func() error {
		for _, version := range versions {
			app, _, _ := strings.Cut(version, "-")
			out, err := s.hub.run("", nil, "nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", router),
				"curl", "-sS", "--noproxy", "*", "--max-time", "10", "-H", "Host: "+app+".test", "http://"+s.site.Node(1).Address().String())
			if err != nil || !strings.HasSuffix(out, " version "+version) {
				return fmt.Errorf("%s answers %q, %w", app, out, err)
			}
		}
		return nil
	})
}

// wantGenerations compares how often the Deployments were written, which also reveals a version that came and went.
func (s shop) wantGenerations(want string) {
	s.hub.t.Helper()
	out, err := s.site.Node(1).Exec(s.hub.t.Context(), "atoll", "kubectl", "get", "deployments", "-A", "--sort-by", ".metadata.name",
		"-o", "jsonpath={range .items[*]}{.metadata.name}={.metadata.generation} {end}")
	if err != nil || strings.TrimSpace(out) != want {
		s.hub.t.Errorf("%s has the generations %q, want %q: %v", s.name, out, want, err)
	}
}

// awaitState waits until kubectl finds a rollout in a state.
func (h *realHub) awaitState(rollout, state string) {
	h.t.Helper()
	_, err := h.try("kubectl", "wait", "rollout/"+rollout, "--for=jsonpath={.status.state}="+state, "--timeout=170s")
	if err != nil {
		h.t.Fatalf("%v\n%s", err, h.atoll("fleet", "rollout", "show", rollout))
	}
}

// prints runs a command of atoll fleet once, and checks the output.
func (h *realHub) prints(command string, patterns ...string) string {
	h.t.Helper()
	out := h.atoll(strings.Fields("fleet " + command)...)
	h.t.Logf("atoll fleet %s\n%s", command, out)
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out) {
			h.t.Errorf("atoll fleet %s does not print %s", command, pattern)
		}
	}
	return out
}

func wantAbsent(t *testing.T, out string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(out, text) {
			t.Errorf("unexpected %q in:\n%s", text, out)
		}
	}
}
