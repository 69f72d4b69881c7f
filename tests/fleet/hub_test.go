package fleet_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"crypto/rand"
	"crypto/tls"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const app = `variables:
  store: {type: string, default: none}
`

// holds tells whether a text has all these lines, however they are indented.
func holds(text string, lines ...string) bool {
	there := map[string]bool{}
	for line := range strings.Lines(text) {
		there[strings.Join(strings.Fields(line), " ")] = true
	}
	return !slices.ContainsFunc(lines, func(line string) bool { return !there[line] })
}

func settings(version string) string {
	return fmt.Sprintf("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings, namespace: default}\ndata: {version: %q, store: \"${store}\"}\n", version)
}

func first() map[string]string {
	return map[string]string{"fleet.yaml": "fleet: 1\n", "shop/app.yaml": app, "shop/settings.yaml": settings("1")}
}

// environmentIn returns what the installer has saved for the service, whichever init system it has found.
func environmentIn(root string) string {
	systemd, _ := os.ReadFile(filepath.Join(root, "etc/systemd/system/atoll.service.env"))
	other, _ := os.ReadFile(filepath.Join(root, "etc/atoll/atoll.env"))
	return string(systemd) + string(other)
}

// The whole way with the built binary: push, plan, refusal, delivery, and what people see of it.
func TestFleet(t *testing.T) {
	tier.Smoke(t, time.Minute)
	t.Parallel()
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "ann")

	t.Run("a site is added and listed by its labels", func(t *testing.T) {
		token := h.atoll("fleet", "site", "add", "store-0421", "--label", "region=south", "--timezone", "America/Chicago", "--variable", "store=0421")
		if !strings.HasPrefix(token, "atoll1.store-0421.3.") {
			t.Errorf("token: %q", token)
		}
		if out := h.kubectl("get", "sites", "-l", "region=south"); !strings.Contains(out, "store-0421") || !strings.Contains(out, "Pending") {
			t.Error(out)
		}
		if out := h.kubectl("get", "sites", "-v=1", "-l", "region=north"); strings.Contains(out, "store-0421") {
			t.Error(out)
		}
		h.kubectl("patch", "site", "store-0421", "--type", "merge", "-p", `{"spec":{"suspend":true}}`)
		if out := h.atoll("fleet", "site", "list"); !strings.Contains(out, "region=south") {
			t.Error(out)
		}
	})
	t.Run("kubectl explains every kind and field", func(t *testing.T) {
		for _, kind := range []string{"site", "app", "release", "rollout", "cohort", "source", "window"} {
			for _, part := range []string{"", ".spec", ".status"} {
				if kind+part == "window.status" { // it has none
					continue
				}
				out, err := h.ask("kubectl", "explain", kind+part)
				if err != nil || strings.Contains(out, "<no description>") || !strings.Contains(out, "FIELDS:") {
					t.Errorf("%s%s: %v\n%s", kind, part, err, out)
				}
			}
		}
	})
	t.Run("a box gets installer and program from a hub that nobody else vouches for", func(t *testing.T) {
		tier.LongStep(t)
		if os.Geteuid() != 0 {
			t.Skip("the installer needs root")
		}
		root := t.TempDir()
		cmd := exec.Command("sh", "-c", `curl -sfL --cacert "$CA" "$HUB/install.sh" | sh`)
		cmd.Env = append(os.Environ(), "CA="+h.caFile(), "HUB="+h.url(), "no_proxy=127.0.0.1", "INSTALL_ATOLL_ROOT="+root, "INSTALL_ATOLL_SKIP_ENABLE=true")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		if out, err := exec.Command(filepath.Join(root, "usr/local/bin/atoll"), "version").CombinedOutput(); err != nil || !strings.Contains(string(out), "atoll") {
			t.Errorf("the program says %q, %v", out, err)
		}
		// From then on the box knows the hub by its own authority; where the machine vouches for it, by what the machine knows as well.
		const named = `ATOLL_HUB_CA_FILE="/etc/atoll/hub-ca.crt"`
		if env := environmentIn(root); !strings.Contains(env, named) {
			t.Errorf("the box does not know the hub:\n%s", env)
		}
		cmd = exec.Command("sh", "-c", `curl -sfL "$HUB/install.sh" | sh`)
		root = t.TempDir()
		cmd.Env = append(os.Environ(), "CURL_CA_BUNDLE="+h.caFile(), "HUB="+h.url(), "no_proxy=127.0.0.1", "INSTALL_ATOLL_ROOT="+root, "INSTALL_ATOLL_SKIP_ENABLE=true")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		if env := environmentIn(root); !strings.Contains(env, h.url()) || strings.Contains(env, named) {
			t.Errorf("a machine that knows the hub:\n%s", env)
		}
	})
	t.Run("a login is remembered", func(t *testing.T) {
		token := h.atoll("fleet", "user", "create", "--group", "system:masters", "root")
		home := t.TempDir()
		run := func(args ...string) (string, error) {
			cmd := exec.Command(binary(t), args...)
			cmd.Env = append(os.Environ(), "HOME="+home, "XDG_CONFIG_HOME=", "KUBECONFIG=", "ATOLL_FLEET_KUBECONFIG=")
			out, err := cmd.CombinedOutput()
			return string(out), err
		}
		if out, err := run("fleet", "login", "--token", token, "--ca-hash", strings.Repeat("0", 64), h.url()); err == nil || !strings.Contains(out, "--ca-hash") {
			t.Errorf("a wrong authority: %v\n%s", err, out)
		}
		if out, err := run("fleet", "login", "--token", token, "--ca-file", h.caFile(), h.url()); err != nil || !strings.Contains(out, "as root") {
			t.Errorf("login: %v\n%s", err, out)
		}
		if out, err := run("fleet", "site", "list"); err != nil || !strings.Contains(out, "store-0421") {
			t.Errorf("after the login: %v\n%s", err, out)
		}
	})
	simulate(h, "sim", 20, "region=south")

	var release string
	t.Run("a plan changes nothing", func(t *testing.T) {
		w.commit("first", first())
		out, err := w.try("push", "-o", "plan", "hub", "main")
		if err == nil || !strings.Contains(out, "shop") {
			t.Errorf("%v\n%s", err, out)
		}
		if out := h.kubectl("get", "releases"); strings.Contains(out, "r-0") {
			t.Error(out)
		}
	})
	t.Run("a push reaches every site", func(t *testing.T) {
		release = w.push()
		awaitActive(h, release, 20)
		if out := h.kubectl("get", "releases"); !strings.Contains(out, release) || !strings.Contains(out, "first") {
			t.Error(out)
		}
		eventually(t, 30*time.Second, "numbers of the app", func() error {
			if out, err := h.ask("kubectl", "get", "app", "shop", "-o", "jsonpath={.status.sites.ready}"); err != nil || out != "20" {
				return fmt.Errorf("%s are ready", out)
			}
			return nil
		})
		if out := h.kubectl("describe", "app", "shop"); !holds(out, "Release: "+release, "Engine: Raw", "Path: shop", "Ready: 20", "Total: 20") {
			t.Error(out)
		}
		if out := h.atoll("fleet", "status"); !strings.Contains(out, release+": 20 of 2") {
			t.Error(out)
		}
		if out := h.atoll("fleet", "site", "show", "sim-00003"); !strings.Contains(out, "healthy") {
			t.Error(out)
		}
	})
	t.Run("apps and releases are listed", func(t *testing.T) { listsApps(t, h, release) })
	t.Run("a token expires when it is told to", func(t *testing.T) { tokenExpires(t, h) })
	t.Run("a broken push is refused with file and line", func(t *testing.T) {
		w.commit("broken", map[string]string{"shop/settings.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings, namespace: default}\ndata:\n  version: ${stroe}\n"})
		out, err := w.try("push", "hub", "main")
		if err == nil || !strings.Contains(out, "shop/settings.yaml:5") || !strings.Contains(out, "did you mean ${store}?") {
			t.Errorf("%v\n%s", err, out)
		}
		w.git("reset", "-q", "--hard", "HEAD~1")
		if out := w.git("ls-remote", "hub", "main"); !strings.HasPrefix(out, strings.TrimSpace(w.git("rev-parse", "HEAD"))) {
			t.Errorf("the branch has moved: %s", out)
		}
	})
	t.Run("a change reaches every site", func(t *testing.T) {
		w.commit("second", map[string]string{"shop/settings.yaml": settings("2")})
		awaitActive(h, w.push(), 20)
	})
	t.Run("what a release and a working copy change is shown as a diff", func(t *testing.T) { showsDiffs(t, h, w) })
	t.Run("secrets come to the sites that they are for, and the CLI encrypts them", func(t *testing.T) { encryptsSecrets(t, h, w) })
	t.Run("a clone is what was pushed", func(t *testing.T) {
		into := filepath.Join(t.TempDir(), "clone")
		address := strings.TrimSpace(w.git("remote", "get-url", "hub"))
		w.git("clone", "-q", "--depth", "1", address, into)
		data, err := os.ReadFile(filepath.Join(into, "shop", "settings.yaml"))
		if err != nil || string(data) != settings("2") {
			t.Errorf("%s, %v", data, err)
		}
	})
	t.Run("the installer comes from the hub", func(t *testing.T) {
		client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool(t, h.caFile())}}}
		for _, path := range []string{"/install.sh", "/bin/sha256sum-amd64.txt"} {
			answer, err := client.Get(h.url() + path)
			if err != nil {
				t.Fatal(err)
			}
			answer.Body.Close()
			if answer.StatusCode != http.StatusOK {
				t.Errorf("%s: %s", path, answer.Status)
			}
		}
	})
	t.Run("it stops when asked", func(t *testing.T) {
		began := time.Now()
		h.stop(syscall.SIGTERM)
		t.Logf("stopped after %s", time.Since(began).Round(time.Millisecond))
	})
}

// Whatever was acknowledged is there after a kill, and sites come back by themselves.
func TestHubKilled(t *testing.T) {
	tier.Full(t, time.Minute)
	t.Parallel()
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "ann")
	s := simulateOver(h, sim.Line{BytesPerSecond: 32 << 10}, "sim", 20)
	w.commit("first", first())
	w.push()
	killInARender(w)
	killInADelivery(w, s)
	w.commit("next", map[string]string{"shop/settings.yaml": settings("before the kill")})
	release := w.push()
	h.stop(syscall.SIGKILL)
	h.start()
	awaitActive(h, release, 20)
	// Killed after a release was made, before the objects that tell of it were written: they are written at the next start.
	h.kubectl("patch", "source", "fleet", "--subresource", "status", "--type", "merge", "-p", `{"status":{"commit":"","release":""}}`)
	h.stop(syscall.SIGKILL)
	h.start()
	awaitCommit(w)
	// Killed in the middle of a push: either it is there in full, or not at all, and the next one passes.
	cuts := 1 // TestHubKilledAtAnyInstantOfAPush of fleet/git tries the other instants
	if tier.Long() {
		cuts = 3
	}
	for i := range cuts {
		w.commit("cut", map[string]string{"shop/settings.yaml": settings(fmt.Sprint("cut ", i))})
		done := make(chan error, 1)
		go func() {
			_, err := w.try("push", "hub", "main")
			done <- err
		}()
		time.Sleep(time.Duration(i*40+20) * time.Millisecond) // the moment of the kill is what is tried
		h.stop(syscall.SIGKILL)
		err := <-done
		h.start()
		head := strings.TrimSpace(w.git("rev-parse", "HEAD"))
		if there := strings.HasPrefix(w.git("ls-remote", "hub", "main"), head); err == nil && !there {
			t.Error("an acknowledged push is gone")
		}
	}
	out, err := w.try("push", "hub", "main")
	if err != nil {
		t.Fatalf("the push after the kills: %v\n%s", err, out)
	}
	release = awaitCommit(w)
	awaitActive(h, release, 20)
	eventually(t, time.Minute, "each site counted for one release", func() error {
		out, err := h.ask("kubectl", "get", "releases", "-o", "jsonpath={range .items[?(@.status.sites>0)]}{.metadata.name}={.status.sites} {end}")
		if err != nil || out != release+"=20" {
			return fmt.Errorf("%q, %w", out, err)
		}
		return nil
	})
}

// killInARender kills the hub while it renders a chart that takes long: nothing of that push stays.
func killInARender(w *worktree) {
	t, before := w.h.t, w.git("ls-remote", "hub", "main")
	w.commit("slow", map[string]string{
		"slow/app.yaml": "", "slow/Chart.yaml": "apiVersion: v2\nname: slow\nversion: 1.0.0\n",
		"slow/templates/slow.yaml": "{{ range 100000 }}{{ range 100000 }}{{ end }}{{ end }}\n",
	})
	done := make(chan string, 1)
	go func() {
		out, _ := w.try("push", "hub", "main")
		done <- out
	}()
	select {
	case out := <-done:
		t.Fatalf("the push has ended before the kill:\n%s", out)
	case <-time.After(2 * time.Second): // many times what a push takes but for its render
	}
	w.h.stop(syscall.SIGKILL)
	<-done
	w.h.start()
	if now := w.git("ls-remote", "hub", "main"); now != before {
		t.Errorf("the branch has moved from %s to %s", before, now)
	}
	w.git("reset", "-q", "--hard", "HEAD~1")
}

// killInADelivery kills the hub while sites fetch what takes seconds on their lines: they get it all the same.
func killInADelivery(w *worktree, s *sim.Sim) {
	var noise strings.Builder
	for range 6000 {
		noise.WriteString(rand.Text())
	}
	w.commit("large", map[string]string{"large/app.yaml": "", "large/noise.yaml": text(noise.String())})
	before := s.Figures()
	release := w.push()
	eventually(w.h.t, time.Minute, "sites are fetching", func() error {
		if got := s.Figures().Payload - before.Payload; got < int64(before.Sites)*(20<<10) {
			return fmt.Errorf("%d bytes have come", got)
		}
		return nil
	})
	w.h.stop(syscall.SIGKILL)
	if s.Progress(release).Accepted == before.Sites {
		w.h.t.Error("all had it before the kill")
	}
	w.h.start()
	awaitActive(w.h, release, before.Sites)
}

// awaitCommit waits until the hub has made a release of the newest commit, and returns that.
func awaitCommit(w *worktree) (release string) {
	w.h.t.Helper()
	head := strings.TrimSpace(w.git("rev-parse", "HEAD"))
	eventually(w.h.t, time.Minute, "the last commit in the source's status", func() error {
		out, err := w.h.ask("kubectl", "get", "source", "fleet", "-o", "jsonpath={.status.commit} {.status.release}")
		commit, name, _ := strings.Cut(out, " ")
		if release = name; err != nil || commit != head || name == "" {
			return fmt.Errorf("the source is at %s, not %s, %w", out, head, err)
		}
		return nil
	})
	return release
}

// A backup restored elsewhere is the same hub.
func TestHubMoves(t *testing.T) {
	tier.Full(t, time.Minute)
	hubMoves(t, "fleet")
}

// The same where objects and sites are in Postgres: the folder has the keys, without which the database is of no use.
func TestHubWithADatabaseMoves(t *testing.T) {
	tier.Full(t, time.Minute)
	hubMoves(t, "hub", "--datastore", fleetDatabase(t))
}

// hubMoves saves with `atoll COMMAND backup`.
func hubMoves(t *testing.T, command string, flags ...string) {
	t.Helper()
	address := porttest.Reserve(t).String()
	h := newHub(t, address, flags...)
	h.start()
	w := newWorktree(h, "ann")
	s := simulate(h, "sim", 5)
	w.commit("first", first())
	release := w.push()
	awaitActive(h, release, 5)
	file := filepath.Join(t.TempDir(), "hub.backup")
	h.atoll(command, "backup", "--data-dir", h.dir, "--to", file)
	// Sites run this one too when the hub has forgotten it.
	w.commit("lost", map[string]string{"shop/settings.yaml": settings("lost")})
	awaitActive(h, w.push(), 5)
	h.stop(syscall.SIGTERM)

	again := hubIn(t, filepath.Join(t.TempDir(), "elsewhere"), address, flags...)
	again.atoll("hub", "restore", "--from", file, "--data-dir", again.dir)
	leaveBehind(t, again.dir, flags...)
	again.start()
	eventually(t, 2*time.Minute, "sites back", func() error {
		if f := s.Figures(); f.Online != 5 {
			return fmt.Errorf("%+v", f)
		}
		return nil
	})
	// What the hub has forgotten was bad: everybody gets what is in the backup, under the name of the next release.
	w.git("revert", "--no-edit", "HEAD")
	next := w.push()
	if next <= release {
		t.Errorf("the release after %s is %s", release, next)
	}
	awaitActive(again, next, 5)
	w.commit("second", map[string]string{"shop/settings.yaml": settings("2")})
	awaitActive(again, w.push(), 5)
	if phase := again.kubectl("get", "site", "closed", "-o", "jsonpath={.status.phase}"); phase != "Away" {
		t.Errorf("a shop that was with the hub on the old machine, and is off since, is %s", phase)
	}
}

// leaveBehind adds a site to a hub that does not run, as if it had been connected to it on a machine of another name.
func leaveBehind(t *testing.T, dir string, flags ...string) {
	t.Helper()
	cfg := sites.Config{Path: filepath.Join(dir, "sites.db")}
	if len(flags) > 0 {
		cfg.Postgres = flags[1]
	}
	store, err := sites.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	_, err = store.Create(t.Context(), &api.Site{ObjectMeta: metav1.ObjectMeta{Name: "closed"}})
	if err == nil {
		err = store.Connected(t.Context(), "closed", "the-old-machine", wire.Hello{Node: "n1"})
	}
	if err = errors.Join(err, store.Close()); err != nil {
		t.Fatal(err)
	}
}

// What is kept elsewhere is pulled, and comes in by the way of a push.
func TestPulledSource(t *testing.T) {
	tier.Full(t, time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	t.Setenv("SSL_CERT_FILE", h.caFile()) // "elsewhere" is this hub too, whose certificate nobody but us knows
	archives := newShelf(t)
	h.start()
	w := newWorktree(h, "ann")
	simulate(h, "sim", 3)
	h.kubectl("create", "-f", write(t, `{apiVersion: fleet.atoll.dev/v1alpha1, kind: Source, metadata: {name: upstream}, spec: {type: Hosted}}`))
	address := strings.TrimSpace(w.git("remote", "get-url", "hub"))
	upstream := strings.TrimSuffix(address, "/fleet") + "/upstream"
	w.commit("first", first())
	eventually(t, time.Minute, "a repository of its own", func() error {
		if out, err := w.try("push", upstream, "main"); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	if out := h.kubectl("get", "releases"); strings.Contains(out, "r-0") {
		t.Errorf("a push to another repository is released:\n%s", out)
	}
	credentials, _, _ := strings.Cut(strings.TrimPrefix(address, "https://"), "@")
	user, token, _ := strings.Cut(credentials, ":")
	h.kubectl("-n", "atoll-fleet", "create", "secret", "generic", "upstream", "--from-literal", "username="+user, "--from-literal", "password="+token)
	h.kubectl("patch", "source", "fleet", "--type", "merge", "-p", fmt.Sprintf(`{"spec":{"type":"Git","url":"%s/git/upstream","interval":"10s","secretRef":"upstream"}}`, h.url()))
	newest := func() (string, error) {
		out, err := h.ask("kubectl", "get", "source", "fleet", "-o", "jsonpath={.status.commit} {.status.release} {.status.state} {.status.message}")
		part := append(strings.SplitN(out, " ", 3), "", "")
		commit, release := part[0], part[1]
		if head := strings.TrimSpace(w.git("rev-parse", "HEAD")); err != nil || commit != head || release == "" {
			return "", fmt.Errorf("the source is not at %s: %s, %w", head, out, err)
		}
		return release, nil
	}
	for _, version := range []string{"1", "2"} {
		if version != "1" {
			w.commit("next", map[string]string{"shop/settings.yaml": settings(version)})
			w.git("push", upstream, "main")
		}
		var release string
		eventually(t, 2*time.Minute, "version "+version+" pulled", func() (err error) {
			release, err = newest()
			return err
		})
		awaitActive(h, release, 3)
	}
	if out, err := w.try("push", "hub", "main:other"); err == nil || !strings.Contains(out, "not pushed to") {
		t.Errorf("a push to a source that is pulled: %v\n%s", err, out)
	}
	webhook := pullWithDeployKey(w)
	// What is broken there does not come in, and the object says why.
	w.commit("broken", map[string]string{"shop/settings.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, namespace: default}\ndata:\n  version: ${stroe}\n"})
	if wrong, right := webhook("a guess"), webhook(webhookSecret); wrong != http.StatusForbidden || right != http.StatusAccepted {
		t.Errorf("a webhook is answered with %d, a forged one with %d", right, wrong)
	}
	eventually(t, 2*time.Minute, "the refusal", func() error {
		out, err := h.ask("kubectl", "get", "source", "fleet", "-o", "jsonpath={.status.state} {.status.message}")
		if err != nil || !strings.HasPrefix(out, "Failed ") || !strings.Contains(out, "shop/settings.yaml:5") {
			return fmt.Errorf("it says %q, %w", out, err)
		}
		return nil
	})
	t.Run("the fleet is an archive, and its chart another", func(t *testing.T) { releasesArchives(t, h, archives) })
}

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "object.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
