package fleet_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func plannedWorkload(kind, name, image, memory string) string {
	return fmt.Sprintf(`apiVersion: apps/v1
kind: %s
metadata: {name: %s}
spec:
  selector: {matchLabels: {app: %[2]s}}
  template:
    metadata: {labels: {app: %[2]s}}
    spec:
      containers: [{name: main, image: "%s", resources: {requests: {memory: %s}}}]
`, kind, name, image, memory)
}

// A chain with shops in two regions reviews its changes in pull requests.
func TestPlansForPullRequests(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	simulateNodes(h, "eu", 20, []int64{4, 4, 8}, "region=eu", "format=large")
	simulateNodes(h, "us", 10, []int64{8, 8, 8}, "region=us", "format=small")
	w := newWorktree(h, "ann")
	w.commit("the shop", map[string]string{
		"fleet.yaml":    "fleet: 1\n",
		"logs/app.yaml": "", "logs/m.yaml": plannedWorkload("DaemonSet", "logs", "logs:1", "512Mi"),
		"loyalty/app.yaml": "require: region=eu\ntargets: [{sites: format=large}]\n",
		"loyalty/m.yaml":   plannedWorkload("Deployment", "loyalty", "loyalty:1", "1Gi"),
	})
	release := w.push()
	awaitActive(h, release, 30)
	ci := newPullRequestCI(w)
	refused := func(pattern string, args ...string) {
		t.Helper()
		out, errs, err := h.try(args...)
		if t.Logf("atoll %s:\n%s%s", strings.Join(args, " "), out, errs); err == nil {
			t.Errorf("%v is accepted", args)
		}
		expectMatch(t, out+errs, pattern)
	}

	// A pod that fits only the one large node of the European shops.
	expectMatch(t, ci.check(0, map[string]string{"search/app.yaml": "", "search/m.yaml": plannedWorkload("Deployment", "search", "search:1", "6Gi")}),
		"\\| `search` \\| new \\| 30 \\|", "Unchanged: 2 apps", `WAVE +SITES`, `\n\+ +memory: 6Gi\n`,
		`app search would not fit after the loss of a node on 20 sites \(eu-.* requests 6Gi of memory, and no node has more than 3584Mi`)
	expectMatch(t, ci.check(3, map[string]string{"logs/app.yaml": "\"a | b ``` <img src=x> @everyone\": 1\n"}),
		"(?s)the commit is refused.*\n````text\nlogs/app.yaml:1: .*<img src=x> @everyone: there is no such key.*\n````\n$")

	// The planner has neither the hub's key nor its credentials.
	var requests, logins atomic.Int32
	private := httptest.NewTLSServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if requests.Add(1); r.Header.Get("Authorization") != "" {
			logins.Add(1)
		}
		rw.Header().Set("WWW-Authenticate", `Basic realm="private"`)
		rw.WriteHeader(http.StatusUnauthorized)
	}))
	defer private.Close()
	host := private.Listener.Addr().String()
	h.kubectl("-n", "atoll-fleet", "create", "secret", "generic", "private", "--type", "fleet.atoll.dev/host", "--from-literal", "host="+host,
		"--from-literal", "password=of-the-test", "--from-literal", "images=true",
		"--from-literal", "ca.crt="+string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: private.Certificate().Raw})))
	secretFile := filepath.Join(t.TempDir(), "secret.yaml")
	noError(t, os.WriteFile(secretFile, []byte("apiVersion: v1\nkind: Secret\nmetadata: {name: card}\ndata:\n  key: not-base64!\n"), 0o600))
	h.atoll("fleet", "secret", "encrypt", secretFile)
	encrypted, err := os.ReadFile(secretFile)
	noError(t, err)
	refs := w.git("ls-remote", "hub")
	branch := map[string]string{"logs/secret.yaml": string(encrypted), "logs/m.yaml": plannedWorkload("DaemonSet", "logs", host+"/logs:2", "512Mi")}
	expectMatch(t, ci.check(0, branch), "not looked up", "Encrypted values were not decrypted", `\+  key: \(hidden\)`)
	if requests.Load() > 0 {
		t.Errorf("the registry got %d requests", requests.Load())
	}
	branch["menu/app.yaml"] = fmt.Sprintf("engine: raw\narchive: {url: '%s/menu.tgz', checksum: 'sha256:%064d'}\n", private.URL, 0)
	expectMatch(t, ci.check(3, branch), "without the hub's credentials: .*401")
	if left, err := filepath.Glob(filepath.Join(h.dir, "archives", "*")); requests.Load() == 0 || logins.Load() > 0 || len(left) > 0 || err != nil {
		t.Errorf("%d requests, %d with a login; left at the hub: %v, %v", requests.Load(), logins.Load(), left, err)
	}
	w.git("checkout", "-q", "refs/pull/7/head")
	if out, err := w.try("push", "https://ci:"+ci.token+"@"+h.address+"/git/fleet", "HEAD:main"); err == nil || !strings.Contains(out, "403") {
		t.Errorf("the planner's push: %v\n%s", err, out)
	}
	refused("is no base64 once it is decrypted", "fleet", "plan", "--hub", "--trusted", w.dir)
	w.git("checkout", "-q", "main")
	if releases := h.kubectl("get", "releases", "-o", "name"); logins.Load() == 0 || w.git("ls-remote", "hub") != refs || strings.Contains(releases, "\n") {
		t.Errorf("the trusted plan sent no login, or a plan has moved a ref or made a release: %s", releases)
	}

	// The loyalty app stays in Europe.
	const outside = `app loyalty requires region=eu, and its targets select 10 sites outside that \(us-00000.* has region=us`
	everywhere := map[string]string{"loyalty/app.yaml": "require: region=eu\ntargets: [{sites: format}]\n"}
	expectMatch(t, ci.check(3, everywhere), outside)
	out, _ := w.try("push", "hub", "refs/pull/7/head:refs/heads/main")
	expectMatch(t, out, outside, "remote rejected")
	refused("requires region=eu, and would run on eu-00000 with region=us", "kubectl", "label", "--overwrite", "site", "eu-00000", "region=us")
	failover := []string{"fleet", "site", "failover", "eu-00000", "--empty", "--skip", "logs", "--to"}
	refused("app loyalty of eu-00000 requires region=eu, and would run on us-00000 with region=us", append(failover, "us-00000")...)
	t.Log(h.atoll(append(failover, "eu-00001", "--dry-run")...))
	simulateNodes(h, "late", 1, []int64{8}, "region=us", "format=large")
	h.kubectl("label", "--overwrite", "site", "us-00001", "format=large")
	w.commit("an unrelated change", map[string]string{"logs/m.yaml": plannedWorkload("DaemonSet", "logs", "logs:2", "512Mi")})
	out = w.git("push", "hub", "main")
	expectMatch(t, out, `is withheld from 2 sites outside that \(late-00000, us-00001\)`)
	awaitActive(h, w.released(out), 31)
	for _, site := range []string{"late-00000", "us-00001"} {
		eventually(t, time.Minute, site+" without the app", func() error {
			why, err := h.ask("fleet", "why", "--app", "loyalty", site)
			if err == nil && !strings.Contains(why, "the app requires region=eu, and the site has region=us") {
				return fmt.Errorf("why says: %s", why)
			}
			return err
		})
	}
}
