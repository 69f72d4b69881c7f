package dashboard_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// realHub is the built program.
type realHub struct {
	t                *testing.T
	bin, dir, url    string
	kubeconfig, root string
	log              string // file with the output of the last start
}

// binary is the atoll under test.
func binary(t *testing.T) string {
	t.Helper()
	bin := os.Getenv("ATOLL_E2E_BINARY")
	if bin == "" {
		bin = "../../bin/atoll"
	}
	bin, err := filepath.Abs(bin)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(bin); err != nil {
		t.Fatalf("%s is missing: scripts/build", bin)
	}
	return bin
}

func hubIn(t *testing.T, dir, url string) *realHub {
	return &realHub{t: t, bin: binary(t), dir: dir, url: url, kubeconfig: filepath.Join(dir, "admin.kubeconfig"), root: filepath.Join(dir, "server", "tls", "server-ca.crt")}
}

func startHub(t *testing.T) *realHub {
	t.Helper()
	h := hubIn(t, filepath.Join(t.TempDir(), "hub"), "")
	h.start("--listen", "127.0.0.1:0")
	// The hub has chosen its port by itself, and says so in the file.
	h.url = h.atoll("kubectl", "config", "view", "--output", "jsonpath={.clusters[0].cluster.server}")
	return h
}

// start runs the hub until stop is called or the test ends.
func (h *realHub) start(flags ...string) (stop func()) {
	t := h.t
	t.Helper()
	h.log = filepath.Join(t.TempDir(), "hub.log")
	log, err := os.Create(h.log)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(h.bin, append([]string{"hub", "--data-dir", h.dir}, flags...)...)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		ended := make(chan struct{})
		go func() { _ = cmd.Wait(); close(ended) }()
		select {
		case <-ended:
		case <-time.After(30 * time.Second):
			t.Error("the hub does not stop within 30 s")
			_ = cmd.Process.Kill()
			<-ended
		}
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("the hub's log:\n%s", text[max(0, len(text)-4000):])
		}
		_ = log.Close()
	})
	t.Cleanup(stop)
	h.eventually(2*time.Minute, "the hub is ready", func() error {
		if text, _ := os.ReadFile(h.log); !bytes.Contains(text, []byte("hub ready")) { // cheaper than starting kubectl
			return errors.New("the hub is starting")
		}
		_, err := h.try("kubectl", "--server="+h.url, "get", "--raw", "/readyz")
		return err
	})
	return stop
}

func (h *realHub) eventually(d time.Duration, what string, check func() error) {
	h.t.Helper()
	began := time.Now()
	for {
		asked := time.Now()
		err := check()
		if err == nil {
			return
		}
		if time.Since(began) > d {
			h.t.Fatalf("%s: %v", what, err)
		}
		select {
		case <-h.t.Context().Done():
			h.t.Fatal(h.t.Context().Err())
		case <-time.After(lab.Pause(time.Since(began), time.Since(asked))):
		}
	}
}

func (h *realHub) run(dir string, env []string, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(append(os.Environ(), "KUBECONFIG="+h.kubeconfig, "ATOLL_FLEET_KUBECONFIG="+h.kubeconfig, "HOME="+h.t.TempDir()), env...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return out.String() + errs.String(), fmt.Errorf("%s %s: %w: %s%s", filepath.Base(name), strings.Join(args, " "), err, out.String(), errs.String())
	}
	return strings.TrimSpace(out.String()), nil
}

func (h *realHub) try(args ...string) (string, error) { return h.run("", nil, h.bin, args...) }

func (h *realHub) atoll(args ...string) string {
	h.t.Helper()
	out, err := h.try(args...)
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

// editor makes a user who may push and steer, and returns the token.
func (h *realHub) editor(name string) string {
	h.t.Helper()
	token := h.atoll("fleet", "user", "create", name)
	h.atoll("kubectl", "create", "clusterrolebinding", name, "--clusterrole", "atoll-fleet-editor", "--user", name)
	h.eventually(30*time.Second, name+" may look", func() error {
		_, err := h.try("kubectl", "auth", "can-i", "list", "sites", "--as", name)
		return err
	})
	return token
}

// tryGit returns both streams, because the hub answers a push on standard error.
func (h *realHub) tryGit(dir string, args ...string) (string, error) {
	env := []string{"GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0", "GIT_SSL_CAINFO=" + h.root, "GIT_AUTHOR_NAME=Ann", "GIT_AUTHOR_EMAIL=ann@example.com", "GIT_COMMITTER_NAME=Ann", "GIT_COMMITTER_EMAIL=ann@example.com"}
	return h.run(dir, env, "sh", append([]string{"-c", `exec git "$@" 2>&1`, "git"}, args...)...)
}

func (h *realHub) git(dir string, args ...string) string {
	h.t.Helper()
	out, err := h.tryGit(dir, args...)
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

func (h *realHub) initRepository(dir, source, user, token string) {
	h.t.Helper()
	h.git(dir, "init", "-q", "-b", "main")
	h.git(dir, "remote", "add", "hub", strings.Replace(h.url, "https://", "https://"+user+":"+token+"@", 1)+"/git/"+source)
}

// push releases files, as a user who may, and returns what git printed.
func (h *realHub) push(dir, token, message string, files map[string]string) string {
	h.t.Helper()
	if _, err := os.Stat(filepath.Join(dir, ".git")); err != nil {
		h.initRepository(dir, "fleet", "ann", token)
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			h.t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			h.t.Fatal(err)
		}
	}
	h.git(dir, "add", "-A")
	h.git(dir, "commit", "-q", "-m", message)
	return h.git(dir, "push", "hub", "main")
}

// simulate runs sites with labels until the test ends.
func (h *realHub) simulate(name string, sites int, labels ...string) *sim.Sim {
	h.t.Helper()
	roots, err := os.ReadFile(h.root)
	if err != nil {
		h.t.Fatal(err)
	}
	s, err := sim.New(sim.Config{
		Hub: h.url, Roots: roots, Sites: sites, Name: name, Healthy: 500 * time.Millisecond, Bad: "BAD", PerSecond: 150, Log: slog.New(slog.DiscardHandler),
		Tokens: func(_ context.Context, uses int) (string, error) {
			args := []string{"fleet", "token", "create", "--servers", "0", "--uses", fmt.Sprint(uses)}
			for _, l := range labels {
				args = append(args, "--label", l)
			}
			return h.try(args...)
		},
	})
	if err != nil {
		h.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	h.t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			h.t.Errorf("simulated sites: %v", err)
		}
	})
	return s
}

const settings = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings, namespace: default}\ndata: {version: %q}\n"

const waves = "fleet: 1\nstrategy:\n  waves:\n    - {sites: region!=south, count: 10, approval: true}\n    - {name: half, percent: 50, bake: 1h}\n  halt: {failures: 3}\n"

const haltPanel = `[aria-label="Failure limit"]`

// state waits until the rollout on the screen is in a state.
func (p *page) state(want string) {
	p.t.Helper()
	p.await(`document.querySelector(".head-line .status")?.textContent === "` + want + `"`)
}

// press steers the rollout on the screen, and returns when that was confirmed.
func (p *page) press(step, reason string) time.Time {
	p.t.Helper()
	p.click(`[data-step="` + step + `"]`)
	p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#reason"), reason)))
	pressed := time.Now()
	p.click(`dialog button[type=submit]`)
	p.await(`!document.querySelector("dialog") && document.querySelector("main").textContent.includes("` + reason + `")`)
	return pressed
}

// A real hub, real releases, simulated sites.
func TestHub(t *testing.T) {
	tier.CI(t, 30*time.Second, tier.Browser)
	h := startHub(t)
	token := h.atoll("fleet", "user", "create", "ann", "--role", "admin") // a grant alone lets her look, push and steer
	p := open(t, h.url, 1440, 900)
	p.must(p.SignIn(h.url+"/", token)) // the address alone leads here
	p.await(`document.querySelector(".empty")?.textContent.includes("No sites yet")`)
	p.shot("hub-empty")
	h.simulate("north", 60, "region=north", "format=small")
	h.simulate("south", 40, "region=south", "format=large")
	p.await(`document.querySelector(".sentence").textContent === "100 of 100 sites are waiting for a first release."`)
	dir := t.TempDir()
	h.push(dir, token, "shop: first <i>version</i>", map[string]string{"fleet.yaml": "fleet: 1\n", "shop/app.yaml": "{}\n", "shop/settings.yaml": fmt.Sprintf(settings, "1")})
	p.await(`document.querySelector(".lane-title")?.textContent === "shop: first <i>version</i>"`)
	p.await(`document.querySelector(".lane-foot").textContent.includes("100%") && document.querySelector(".sentence").textContent.startsWith("All 100 sites are healthy")`)
	p.shot("hub-overview")
	p.visit("/ui/apps/shop", `document.querySelector(".version-count")?.textContent === "100" && document.querySelectorAll("tbody tr").length === 100`)
	p.visit("/ui/sites/south-00007", `document.querySelector(".answer")?.textContent === "Unknown" && document.querySelector("tbody").textContent.includes("shop")`)
	p.shot("hub-site")
	// In waves: a person lets the next one begin, holds it, lets it go on.
	h.push(dir, token, "shop: second", map[string]string{"fleet.yaml": waves, "shop/settings.yaml": fmt.Sprintf(settings, "2")})
	// The site on the screen is told nothing, and why changes all the same.
	p.live(says(".trade", "The site is in wave "))
	h.atoll("fleet", "rollout", "hold", "r-000002", "--reason", "stocktaking")
	p.live(says(".trade", "stocktaking"))
	p.shot("hub-site-held")
	h.atoll("fleet", "rollout", "resume", "r-000002", "--reason", "all is counted")
	p.visit("/ui/rollouts", `document.querySelector("tbody")?.textContent.includes("shop: second")`)
	p.click(`tbody a`)
	p.await(`document.querySelector(".diff")?.parentElement.textContent.includes('+data: {version: "2"}')`)
	p.state("waits for approval")
	p.await(says(".wave", "10 sites of region notin (south)"))
	p.await(says(haltPanel, "0 of 3 failures") + " && " + says(haltPanel, "3 more failures would halt it"))
	p.shot("hub-rollout-approval")
	p.press("promote", "the canaries look well")
	p.state("baking")
	p.press("hold", "lunch")
	p.state("on hold")
	p.press("resume", "lunch is over")
	p.state("baking")
	p.shot("hub-rollout")
	p.checkAudit(h)
	// A release that fails stops by itself, among the canaries.
	h.push(dir, token, "shop: third", map[string]string{"shop/settings.yaml": fmt.Sprintf(settings, "BAD")})
	p.visit("/ui/", `document.querySelector(".news")?.textContent.includes("has halted")`)
	p.await(`document.querySelectorAll("button.cause").length > 0`)
	p.shot("hub-halted")
	p.click(`.lane-head a`)
	p.state("halted")
	p.await(`document.querySelector("[data-step=resume]") && !document.querySelector("[data-step=resume].main")`) // it is not what is asked of whoever looks
	p.await(`document.querySelector(".wave .step.rolledBack, .wave .step.failed")`)
	p.await(says(haltPanel, "failures, the limit is 3") + ` && document.querySelectorAll(".halt .on").length === 3`)
	p.shot("hub-rollout-halted")
	p.press("undo", "the third is no good")
	p.state("undone")
	if got := h.atoll("kubectl", "get", "rollouts", "-o", "jsonpath={range .items[*]}{.status.by}: {.spec.reason}; {end}"); !strings.Contains(got, "ann: the third is no good") {
		t.Errorf("who steered, and why: %q", got)
	}
	if log, err := os.ReadFile(filepath.Join(h.dir, "audit.log")); err != nil || !regexp.MustCompile(`"impersonatedUser":\{"username":"ann".*the third is no good`).Match(log) {
		t.Errorf("the API's audit log does not name her: %v", err)
	}
	p.checkEnrolment(h)
	p.checkTeam(h, dir, token)
	// The token goes, and with it the session that is open.
	list := h.atoll("fleet", "user", "list")
	id := ""
	for line := range strings.Lines(list) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[1] == "ann" {
			id = fields[0]
		}
	}
	p.Expect("401") // the next poll
	h.atoll("fleet", "user", "delete", id)
	p.await(`document.querySelector("#token")`)
}
