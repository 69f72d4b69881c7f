package dashboard_test

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// laptop is a user's machine: a home directory and nothing of the hub but its CA.
type laptop struct {
	h    *realHub
	home string
}

func (l laptop) env() []string {
	return []string{
		"HOME=" + l.home, "XDG_CONFIG_HOME=" + l.home, "ATOLL_FLEET_KUBECONFIG=", "KUBECONFIG=" + filepath.Join(l.home, "atoll", "hub.kubeconfig"),
		"GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0", "GIT_SSL_CAINFO=" + l.h.root, "REGISTRY_AUTH_FILE=" + filepath.Join(l.home, "auth.json"),
		"GIT_AUTHOR_NAME=Ann", "GIT_AUTHOR_EMAIL=ann@example.com", "GIT_COMMITTER_NAME=Ann", "GIT_COMMITTER_EMAIL=ann@example.com",
	}
}

func (l laptop) try(name string, args ...string) (string, error) {
	return l.h.run(l.home, l.env(), name, args...)
}

func (l laptop) must(name string, args ...string) string {
	l.h.t.Helper()
	out, err := l.try(name, args...)
	if err != nil {
		l.h.t.Fatal(err)
	}
	return out
}

func (l laptop) token() string {
	l.h.t.Helper()
	token, err := os.ReadFile(filepath.Join(l.home, "atoll", "hub.token"))
	if err != nil {
		l.h.t.Fatal(err)
	}
	return string(token)
}

// startLogin runs `atoll fleet login` against a hub until it has printed its code.
func startLogin(t *testing.T, h *realHub) (l laptop, code string, wait func()) {
	t.Helper()
	l = laptop{h, t.TempDir()}
	cmd := exec.CommandContext(t.Context(), h.bin, "fleet", "login", h.url, "--ca-file", h.root)
	cmd.Env = append(os.Environ(), l.env()...)
	pipe, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	said := bufio.NewReader(pipe)
	line, _ := said.ReadString('\n')
	found := regexp.MustCompile(`/ui/terminal in a browser and enter the code (\w{4}-\w{4})`).FindStringSubmatch(line)
	if found == nil {
		t.Fatalf("atoll fleet login says %q", line)
	}
	return l, found[1], func() {
		t.Helper()
		rest, _ := io.ReadAll(said)
		if err := cmd.Wait(); err != nil || !bytes.Contains(rest, []byte(" as sso:")) {
			t.Fatalf("atoll fleet login: %v: %s", err, rest)
		}
		t.Logf("%s%s", line, rest)
	}
}

// confirmCode starts on the page /ui/terminal.
func (p *page) confirmCode(code string) {
	p.t.Helper()
	p.await(`document.querySelector("#code")`)
	p.must(p.Eval(`document.querySelector("#code").value = ""`, nil))
	p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#code"), strings.ToLower(code)+"\r")))
	p.await(says(".terminal", "from the address 127.0.0.1"))
	p.shot("sso-terminal")
	p.click("#confirm")
	p.await(says(".terminal", "The terminal is logged in"))
}

func (h *realHub) request(method, path, token string) *http.Response {
	h.t.Helper()
	ca, err := os.ReadFile(h.root)
	if err != nil {
		h.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	r, err := http.NewRequestWithContext(h.t.Context(), method, h.url+path, nil)
	if err != nil {
		h.t.Fatal(err)
	}
	if strings.HasPrefix(path, "/v2/") {
		r.SetBasicAuth("atoll", token)
	} else {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		h.t.Fatal(err)
	}
	return response
}

func (h *realHub) status(method, path, token string) int {
	h.t.Helper()
	response := h.request(method, path, token)
	_ = response.Body.Close()
	return response.StatusCode
}

// stream opens a response that does not end by itself. The channel closes when the hub ends it.
func (h *realHub) stream(path, token string) <-chan struct{} {
	h.t.Helper()
	response := h.request(http.MethodGet, path, token)
	if response.StatusCode != http.StatusOK {
		h.t.Fatalf("%s: %s", path, response.Status)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, response.Body)
		_ = response.Body.Close()
	}()
	return ended
}

func (h *realHub) awaitStatus(path, token string, want int) {
	h.t.Helper()
	h.eventually(time.Minute, path, func() error {
		if got := h.status(http.MethodGet, path, token); got != want {
			return fmt.Errorf("status %d, want %d", got, want)
		}
		return nil
	})
}

// wantNoSecrets searches the hub's log and every file of its data directory, which is what a backup holds.
func wantNoSecrets(t *testing.T, h *realHub, secrets ...string) {
	t.Helper()
	search := func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil // the hub is running, and files come and go
		}
		data, _ := os.ReadFile(path)
		for _, secret := range secrets {
			if bytes.Contains(data, []byte(secret)) {
				t.Errorf("%s holds the secret %s", path, secret)
			}
		}
		return nil
	}
	for _, root := range []string{h.dir, h.log} {
		if err := filepath.WalkDir(root, search); err != nil {
			t.Error(err)
		}
	}
}

func TestSingleSignOn(t *testing.T) {
	tier.Full(t, 30*time.Second, tier.Browser)
	address := porttest.Reserve(t).String()
	h := hubIn(t, filepath.Join(t.TempDir(), "hub"), "https://"+address)
	idp := startProvider(t, h.url, map[string][]string{"ann": {"platform"}, "bob": {"sales"}, "eve": {"system:masters"}, "new": nil})
	idp.change(func() { idp.down, idp.redirectURI = true, "https://hub.example/callback" })
	h.start(append(idp.hubFlags(t), "--listen", address)...)
	h.atoll("fleet", "user", "grant", "--of-group", "sso:platform", "--role", "admin")
	p := open(t, h.url, 1440, 900, idp.server.Listener.Addr().String())
	p.Expect("422")

	t.Log("the hub has started without its provider, and takes a local token")
	p.visit("/ui/", `document.querySelector("#sso")`)
	p.shot("sso-sign-in")
	p.click("#sso")
	p.await(says(".error", "does not answer") + " && " + says(".error .try", "local token"))
	p.must(p.SignIn(h.url+"/ui/", h.atoll("fleet", "user", "create", "emergency", "--role", "viewer")))
	p.await(says(".who", "emergency · viewer"))
	p.click(`[data-act="sign-out"]`)

	t.Log("mistakes are explained")
	idp.change(func() { idp.down = false })
	p.click("#sso")
	p.await(says(".error .try", "with the redirect URI "+h.url+"/ui/sso/callback"))
	idp.change(func() { idp.redirectURI = h.url + "/ui/sso/callback" })
	for _, refused := range [][2]string{{"new", `no claim "groups"`}, {"eve", "your groups are sso:system:masters"}, {"bob", "your groups are sso:sales"}} {
		p.click("#sso")
		p.enterPassword(refused[0])
		p.await(says(".error", refused[1]))
	}
	p.shot("sso-no-grant")

	t.Log("a terminal logs in through the browser")
	ann, code, loggedIn := startLogin(t, h)
	p.visit("/ui/terminal", `document.querySelector("#sso")`)
	p.click("#sso")
	p.enterPassword("ann")
	p.await(says(".who", "sso:ann@example.com · admin") + ` && location.pathname === "/ui/terminal" && !location.search`)
	p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#code"), "BCDF-GHJK\r")))
	p.await(says(".error", "no terminal waits with this code"))
	p.confirmCode(code)
	loggedIn()

	t.Log("the login works for kubectl, git and the registry")
	if got := ann.must(h.bin, "kubectl", "auth", "whoami"); !strings.Contains(got, "sso:platform") {
		t.Errorf("kubectl auth whoami: %s", got)
	}
	ann.must("git", "config", "--global", "credential."+h.url+".helper", "!"+h.bin+" fleet git-credential")
	ann.must("git", "init", "-q", "-b", "main")
	p.must(os.WriteFile(filepath.Join(ann.home, "fleet.yaml"), []byte("fleet: 1\n"), 0o600))
	ann.must("git", "add", "fleet.yaml")
	ann.must("git", "commit", "-qm", "first")
	ann.must("git", "push", "-q", h.url+"/git/fleet", "main")
	if by := ann.must(h.bin, "kubectl", "get", "releases", "-o", "jsonpath={.items[0].spec.pushedBy}"); by != "sso:ann@example.com" {
		t.Errorf("the release was pushed by %q", by)
	}
	ann.must("sh", "-ec", `cp "$1" ca.crt; tar cf layer.tar fleet.yaml
		skopeo login --cert-dir . --username atoll --password-stdin "$2" <atoll/hub.token
		skopeo --insecure-policy copy --dest-cert-dir . tarball:layer.tar "docker://$2/shop/till:1"`, "sh", h.root, address)
	if got := ann.must(h.bin, "fleet", "registry", "list"); !strings.Contains(got, "shop/till") {
		t.Errorf("atoll fleet registry list: %s", got)
	}
	idp.change(func() { wantNoSecrets(t, h, append([]string{clientSecret, ann.token()}, idp.issued...)...) })

	if out, err := ann.try(h.bin, "fleet", "user", "list"); err == nil || !strings.Contains(out, "--role atoll-fleet-admin") {
		t.Errorf("the refusal to list tokens names no role that allows it: %s", out)
	}

	t.Log("logging out of a second terminal ends its token at the hub, and no other")
	other, code, loggedIn := startLogin(t, h)
	p.visit("/ui/terminal", `document.querySelector("#code")`)
	p.confirmCode(code)
	loggedIn()
	copied := other.token()
	other.must(h.bin, "fleet", "logout")
	if status := h.status(http.MethodGet, "/v1/whoami", copied); status != http.StatusUnauthorized {
		t.Errorf("a copy of the token gets status %d after the logout", status)
	}
	ann.must(h.bin, "fleet", "status")

	t.Log("signing out of the browser leaves the terminal; deleting the login ends it")
	p.click(`[data-act="sign-out"]`)
	p.await(`document.querySelector("#sso")`)
	login := regexp.MustCompile(`(?m)^(\S+) +sso:ann@example.com`).FindStringSubmatch(h.atoll("fleet", "user", "list"))
	if login == nil {
		t.Fatal("atoll fleet user list does not show the login")
	}
	h.atoll("fleet", "user", "delete", login[1])
	if out, err := ann.try(h.bin, "fleet", "status"); err == nil || !strings.Contains(out, "log in again") {
		t.Errorf("atoll fleet status after the deletion: %s", out)
	}
}

func TestSingleSignOnRevocation(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.Browser)
	const watch = "/apis/fleet.atoll.dev/v1alpha1/rollouts?watch=true"
	const logs = "/sites/south-00000/k8s/api/v1/namespaces/default/pods/till/log?follow=true"
	// The browser uses the replica that does not lead, and terminals use the other.
	leader := hubIn(t, filepath.Join(t.TempDir(), "hub"), "https://"+porttest.Reserve(t).String())
	follower := hubIn(t, filepath.Join(t.TempDir(), "hub"), "https://"+porttest.Reserve(t).String())
	idp := startProvider(t, follower.url, map[string][]string{"ann": {"platform", "south"}})
	shared := append(idp.hubFlags(t), "--sso-recheck", "3s", "--url", follower.url,
		"--datastore", postgrestest.Start(t, "postgres"), "--secret-file", tempFile(t, strings.Repeat("shared", 5)))
	start := func(h *realHub) (stop func()) {
		return h.start(append([]string{"--listen", strings.TrimPrefix(h.url, "https://"), "--peer-url", h.url}, shared...)...)
	}
	stopLeader, stopFollower := start(leader), start(follower)
	follower.atoll("fleet", "user", "grant", "--of-group", "sso:platform", "--role", "admin")
	follower.atoll("fleet", "user", "grant", "--of-group", "sso:south", "--role", "viewer", "--sites", "region=south")
	local := follower.atoll("fleet", "user", "create", "emergency", "--role", "viewer")

	t.Log("a sign-in and a terminal's code survive a restart of all replicas")
	ann, code, loggedIn := startLogin(t, leader)
	p := open(t, follower.url, 1440, 900, idp.server.Listener.Addr().String())
	p.Expect("401")
	p.visit("/ui/terminal", `document.querySelector("#sso")`)
	p.click("#sso")
	p.await(`document.querySelector("#username")`)
	stopFollower()
	stopLeader()
	start(leader)
	start(follower)
	p.enterPassword("ann")
	p.confirmCode(code)
	loggedIn()
	token := ann.token()
	follower.simulate("north", 2, "region=north")
	follower.simulate("south", 1, "region=south")
	p.visit("/ui/", says(".sentence", "3 of 3 sites"))

	t.Log("replicas that recheck at the same time never spend a refresh token twice")
	var wg sync.WaitGroup
	for _, h := range []*realHub{leader, follower, leader, follower} {
		wg.Go(func() {
			for end := time.Now().Add(12 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				if got := h.status(http.MethodGet, "/v1/whoami", token); got != http.StatusOK {
					t.Errorf("status %d", got)
					return
				}
			}
		})
	}
	wg.Wait()

	// endAfter checks that streams are open until a change at the provider, and end after it.
	endAfter := func(what string, change func(), streams ...<-chan struct{}) {
		t.Helper()
		time.Sleep(6 * time.Second) // longer than the hub takes to check a stream
		for i, ended := range streams {
			select {
			case <-ended:
				t.Fatalf("%s: stream %d ended before", what, i)
			default:
			}
		}
		began := time.Now()
		idp.change(change)
		for i, ended := range streams {
			select {
			case <-ended:
			case <-time.After(time.Minute):
				t.Fatalf("%s: stream %d is still open", what, i)
			}
		}
		t.Logf("%s: %d streams ended after %s", what, len(streams), time.Since(began).Round(time.Second))
	}
	streams := func() []<-chan struct{} {
		return []<-chan struct{}{leader.stream(watch, token), follower.stream(watch, token), leader.stream(logs, token), follower.stream(logs, token)}
	}
	endAfter("a group is removed", func() { idp.groups["ann"] = []string{"south"} }, streams()...)
	leader.awaitStatus("/git/fleet/info/refs?service=git-receive-pack", token, http.StatusForbidden)
	if got := ann.must(leader.bin, "kubectl", "get", "sites", "-o", "jsonpath={.items[*].metadata.name}"); got != "south-00000" {
		t.Errorf("the remaining group sees %q", got)
	}
	p.await(`!` + says(".sentence", "3 sites"))

	t.Log("an outage suspends the login but not local tokens, and the login comes back")
	idp.change(func() { idp.down = true })
	leader.awaitStatus("/v1/whoami", token, http.StatusUnauthorized)
	if out, err := ann.try(leader.bin, "fleet", "status"); err == nil || !strings.Contains(out, "has not confirmed sso:ann@example.com") {
		t.Errorf("atoll fleet status during the outage: %s", out)
	}
	leader.awaitStatus("/v1/status", local, http.StatusOK)
	idp.change(func() { idp.down = false })
	leader.awaitStatus("/v1/whoami", token, http.StatusOK)
	follower.awaitStatus("/v1/whoami", token, http.StatusOK)
	p.visit("/ui/", says(".who", "sso:ann@example.com · viewer"))

	endAfter("the user is removed", func() { delete(idp.groups, "ann") }, streams()...)
	p.await(says(".signin", "Your session has ended"))
	for _, path := range []string{"/v1/whoami", "/v2/", "/git/fleet/info/refs?service=git-upload-pack", watch} {
		follower.awaitStatus(path, token, http.StatusUnauthorized)
	}
	idp.change(func() {
		t.Logf("the provider issued %d refresh tokens", len(idp.issued))
		for _, h := range []*realHub{leader, follower} {
			wantNoSecrets(t, h, append([]string{clientSecret, token}, idp.issued...)...)
		}
	})
}
