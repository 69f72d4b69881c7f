package fleet_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab"
)

// What a fleet on the first release holds. The tests in tests/compat expect the same values in their fixtures.
const (
	shopName    = "store-1"
	tillPort    = 8102
	receipt     = "receipt-0001"
	readReceipt = "/read?path=/data/receipt"
	tillPIN     = "pin-4711"
)

func configMap(name, text string) string {
	return fmt.Sprintf("{apiVersion: v1, kind: ConfigMap, metadata: {name: %s}, data: {text: %q}}\n", name, text)
}

// pushShopApps pushes the first release: a till with a volume and a secret, a pod on each node, and two ConfigMaps.
func pushShopApps(w *worktree) (release string) {
	w.h.t.Helper()
	till := servedApp{name: "till", kind: "Deployment", service: "till", port: tillPort, nodePort: 30102,
		env:   "{name: PIN, valueFrom: {secretKeyRef: {name: till, key: pin}}}",
		claim: "accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}"}
	scale := servedApp{name: "scale", kind: "DaemonSet", service: "scale", port: 8103, nodePort: 30103}
	files := map[string]string{
		"fleet.yaml":    "fleet: 1\n",
		"till/app.yaml": "", "till/till.yaml": till.manifests(),
		"scale/app.yaml": "", "scale/scale.yaml": scale.manifests(),
		"notice/app.yaml": "", "notice/notice.yaml": configMap("notice", "one"),
		"prices/app.yaml": "", "prices/prices.yaml": configMap("prices", "one"),
	}
	w.commit("the shop's apps", files)
	secret := filepath.Join(w.dir, "till", "secret.yaml")
	manifest := "apiVersion: v1\nkind: Secret\nmetadata: {name: till}\nstringData: {pin: " + tillPIN + "}\n"
	noError(w.h.t, os.WriteFile(secret, []byte(manifest), 0o600))
	w.h.atoll("fleet", "secret", "encrypt", secret)
	w.commit("the till's secret", nil)
	return w.push()
}

// pushNewPrices starts a rollout, and returns its name when the canaries have it and the other sites wait for approval.
func pushNewPrices(w *worktree) (rollout string) {
	w.h.t.Helper()
	w.commit("new prices", map[string]string{
		"prices/app.yaml":    "strategy: {waves: [{name: canary, sites: ring=canary, approval: true}]}\n",
		"prices/prices.yaml": configMap("prices", "two"),
	})
	rollout = w.push() + "-prices"
	w.h.awaitRollout(rollout, api.RolloutAwaitingApproval)
	return rollout
}

// releasedShop is a real site that the first release has set up, with its hub and one simulated canary site.
type releasedShop struct {
	t                     *testing.T
	hub                   *hubProcess
	repo                  *worktree
	nodes                 []*lab.Node
	siteToken, enrolToken string
	pricesRollout         string // keeps its name through upgrades and other pushes
}

// openReleasedShop starts the hub and the nodes, servers first in the list. It returns when the till has stored a
// receipt and new prices wait for approval.
func openReleasedShop(t *testing.T, h *hubProcess, nodes []*lab.Node, servers int, version map[string]string) *releasedShop {
	t.Helper()
	h.start()
	s := &releasedShop{t: t, hub: h, repo: newWorktree(h, "ann"), nodes: nodes}
	simulate(h, "canary", 1, "ring=canary")
	release := pushShopApps(s.repo)
	s.enrolToken = h.atoll("fleet", "token", "create", "--site", shopName, "--servers", "0", "--label", "ring=shops")
	s.siteToken = h.atoll("token", "generate", "--site", shopName, "--servers", strconv.Itoa(servers))
	for i, n := range nodes {
		args := []string{"--token", s.siteToken, "--hub", h.url(), "--hub-token", s.enrolToken}
		if i >= servers {
			args = []string{"--token", h.atoll("token", "agent", s.siteToken)}
		}
		noError(t, n.Configure(func(c *lab.Config) { c.Args = args }))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	powerOn(ctx, t, nodes...)
	available(t, nodes[0], "default", "till")
	awaitActive(h, release, 2)
	s.on(nodes[0], "atoll", "kubectl", "rollout", "status", "daemonset/scale")
	s.on(nodes[0], "atoll", "kubectl", "create", "secret", "generic", "by-hand", "--from-literal", "note=made-at-the-site")
	s.on(nodes[0], "atoll", "token", "create")
	for _, n := range nodes {
		s.answers(n, "/env?name=PIN", tillPIN)
	}
	if _, err := fetchFromLAN(ctx, s.url(nodes[0], "/write?path=/data/receipt&data="+receipt)); err != nil {
		t.Fatal(err)
	}
	if version != nil { // only now: with a ClusterVersion, older releases take a server that still starts for an agent
		s.repo.commit("the running version", version)
		h.awaitRollout(s.repo.push()+"-atoll", api.RolloutDone)
	}
	s.pricesRollout = pushNewPrices(s.repo)
	return s
}

func (s *releasedShop) url(n *lab.Node, path string) string {
	return fmt.Sprintf("http://%s:%d%s", n.Address(), tillPort, path)
}

// await is eventually with the patience for a rolling upgrade.
func (s *releasedShop) await(what string, get func() (string, error), ok func(string) bool) {
	s.t.Helper()
	eventually(s.t, 10*time.Minute, what, func() error {
		got, err := get()
		if err == nil && ok(got) {
			return nil
		}
		return cmp.Or(err, fmt.Errorf("got %q", got))
	})
}

func equals(want string) func(string) bool { return func(got string) bool { return got == want } }

func (s *releasedShop) answers(n *lab.Node, path, want string) {
	s.t.Helper()
	s.await(s.url(n, path), func() (string, error) { return fetchFromLAN(s.t.Context(), s.url(n, path)) }, equals(want))
}

func (s *releasedShop) explains(app, text string) {
	s.t.Helper()
	s.await("the hub says "+text, func() (string, error) { return s.hub.ask("fleet", "why", shopName, "--app", app) },
		func(got string) bool { return strings.Contains(got, text) })
}

func (s *releasedShop) text(name string) (string, error) {
	return onNode(s.t, s.nodes[0], "atoll", "kubectl", "get", "configmap", name, "-o", "jsonpath={.data.text}")
}

func (s *releasedShop) awaitText(name, want string) {
	s.t.Helper()
	s.await(name+" at the site", func() (string, error) { return s.text(name) }, equals(want))
}

// repairsSecret shows that the site can open the till's sealed secret.
func (s *releasedShop) repairsSecret() {
	s.t.Helper()
	s.on(s.nodes[0], "atoll", "kubectl", "patch", "secret", "till", "-p", `{"stringData": {"pin": "changed-by-hand"}}`)
	s.await("the till's PIN", func() (string, error) {
		return onNode(s.t, s.nodes[0], "atoll", "kubectl", "get", "secret", "till", "-o", "go-template={{base64decode .data.pin}}")
	}, equals(tillPIN))
}

func (s *releasedShop) awaitCapability(level int) {
	s.t.Helper()
	s.await("the site's capability level", func() (string, error) {
		out, err := s.hub.ask("kubectl", "get", "site", shopName, "-o", "jsonpath={.status.capability}")
		return cmp.Or(out, "0"), err
	}, equals(strconv.Itoa(level)))
}

// on runs a command on a node, and tries again while the node's API restarts.
func (s *releasedShop) on(n *lab.Node, argv ...string) (out string) {
	s.t.Helper()
	eventually(s.t, 3*time.Minute, strings.Join(argv, " "), func() (err error) {
		out, err = onNode(s.t, n, argv...)
		return err
	})
	return out
}

func (s *releasedShop) wantPricesWaiting() {
	s.t.Helper()
	s.hub.awaitRollout(s.pricesRollout, api.RolloutAwaitingApproval)
	if got, err := s.text("prices"); err != nil || got != "one" {
		s.t.Errorf("before the approval the site has the prices %q, %v", got, err)
	}
}

// ask sends a request with a JSON body, and returns the status and the body of the answer.
func ask(client *http.Client, method, url, body string) (status int, text string, err error) {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Origin", request.URL.Scheme+"://"+request.URL.Host) // the dashboard asks for it
	answer, err := client.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = answer.Body.Close() }()
	data, err := io.ReadAll(answer.Body)
	return answer.StatusCode, strings.TrimSpace(string(data)), err
}
