// Package fleet_test keeps the promises that atoll makes about a fleet. README.md lists them; each is an ordered list of steps on the built
// binary. Nothing waits for a fixed time.
package fleet_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/tests/lab"
)

// binary is the atoll under test.
func binary(t *testing.T) string {
	t.Helper()
	path := os.Getenv("ATOLL_E2E_BINARY")
	if path == "" {
		path = "../../bin/atoll"
	}
	path, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%s is missing: scripts/build", path)
	}
	return path
}

// hubProcess is one hub.
type hubProcess struct {
	t       *testing.T
	dir     string
	address string // host:port
	listen  string // host:port, when it is not all addresses with the port of address
	flags   []string
	in      []string // command before all others, which leads into the network that the hub is in
	as      []string // command that runs the hub and takes its flags, in place of the binary
	binary  string   // runs the hub and its client, in place of the binary under test
	stock   string   // a kubectl for people, in place of that inside the binary
	log     *os.File
	cmd     *exec.Cmd
	ended   chan struct{}
}

// newHub prepares a hub on an empty folder; it does not run yet.
func newHub(t *testing.T, address string, flags ...string) *hubProcess {
	t.Helper()
	return hubIn(t, filepath.Join(t.TempDir(), "hub"), address, flags...)
}

func hubIn(t *testing.T, dir, address string, flags ...string) *hubProcess {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "hub.log"))
	if err != nil {
		t.Fatal(err)
	}
	h := &hubProcess{t: t, dir: dir, address: address, flags: flags, log: log}
	t.Cleanup(func() {
		h.stop(syscall.SIGKILL)
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("log of the hub in %s:\n%s", dir, tail(string(text), 60))
		}
		_ = log.Close()
	})
	return h
}

func tail(text string, lines int) string {
	all := strings.Split(text, "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

func (h *hubProcess) url() string        { return "https://" + h.address }
func (h *hubProcess) kubeconfig() string { return filepath.Join(h.dir, "admin.kubeconfig") }
func (h *hubProcess) caFile() string     { return filepath.Join(h.dir, "server", "tls", "server-ca.crt") }

// start runs the hub and returns when it is ready.
func (h *hubProcess) start() {
	h.t.Helper()
	_, port, err := net.SplitHostPort(h.address)
	if err != nil {
		h.t.Fatal(err)
	}
	as := h.as
	if as == nil {
		as = []string{cmp.Or(h.binary, binary(h.t)), "hub", "--data-dir", h.dir}
	}
	listen := h.listen
	if listen == "" {
		listen = "0.0.0.0:" + port
	}
	args := append([]string{"--listen", listen, "--url", h.url()}, h.flags...)
	args = slices.Concat(h.in, as, args)
	h.cmd = exec.Command(args[0], args[1:]...)
	h.cmd.Stdout, h.cmd.Stderr = h.log, h.log
	h.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	h.ended = make(chan struct{})
	started := make(chan error, 1)
	go func(cmd *exec.Cmd, ended chan struct{}) {
		defer close(ended)
		// The signal comes when the thread ends that started the process, and dialIn and proxyIn end threads.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait()
		}
	}(h.cmd, h.ended)
	if err := <-started; err != nil {
		h.t.Fatal(err)
	}
	eventually(h.t, 2*time.Minute, "hub ready", func() error {
		select {
		case <-h.ended:
			h.t.Fatal("the hub ended")
		default:
		}
		_, errs, err := h.try("kubectl", "get", "--raw", "/readyz")
		if err != nil {
			return fmt.Errorf("%w: %s", err, errs)
		}
		return nil
	})
}

// stop ends the hub with a signal and waits.
func (h *hubProcess) stop(signal syscall.Signal) {
	if h.cmd == nil {
		return
	}
	_ = h.cmd.Process.Signal(signal)
	select {
	case <-h.ended:
	case <-time.After(time.Minute):
		h.t.Errorf("the hub does not stop within a minute after %s", signal)
		_ = h.cmd.Process.Kill()
		<-h.ended
	}
	h.cmd = nil
}

// atoll runs the binary with the administrator's credentials and returns what it printed.
func (h *hubProcess) atoll(args ...string) string {
	h.t.Helper()
	out, err := h.ask(args...)
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

// ask is atoll for checks that are repeated: one call that fails, as while a hub starts, is no verdict.
func (h *hubProcess) ask(args ...string) (string, error) {
	out, errs, err := h.try(args...)
	if err != nil {
		return "", fmt.Errorf("atoll %s: %w\n%s%s", strings.Join(args, " "), err, out, errs)
	}
	return strings.TrimSpace(out), nil
}

func (h *hubProcess) try(args ...string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	args = append(append(slices.Clone(h.in), cmp.Or(h.binary, binary(h.t))), args...)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+h.kubeconfig(), "ATOLL_FLEET_KUBECONFIG="+h.kubeconfig(), "HOME="+h.t.TempDir())
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err = cmd.Run()
	return out.String(), errs.String(), err
}

func (h *hubProcess) kubectl(args ...string) string {
	h.t.Helper()
	return h.atoll(append([]string{"kubectl"}, args...)...)
}

// eventually waits until check succeeds. d is for an idle machine.
func eventually(t *testing.T, d time.Duration, what string, check func() error) {
	t.Helper()
	ctx, cancel := lab.Deadline(context.Background(), d, what) // cleanups wait too, after the test's context has ended
	defer cancel()
	if lab.Poll(ctx, func(context.Context) error { return check() }) == nil {
		return
	}
	// The deadline does not interrupt these checks, so a slow one may have looked long before it.
	err := check()
	if err != nil {
		t.Fatalf("%v; last seen: %v", context.Cause(ctx), err)
	}
}

// worktree is somebody's clone.
type worktree struct {
	h   *hubProcess
	dir string
	env []string
}

// newWorktree makes a repository whose remote "hub" is the fleet's, with a token of a new user who may push.
func newWorktree(h *hubProcess, user string) *worktree {
	h.t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		h.t.Fatal("git is missing: scripts/deps test")
	}
	token := h.atoll("fleet", "user", "create", user)
	h.kubectl("create", "clusterrolebinding", user, "--clusterrole", "atoll-fleet-editor", "--user", user)
	w := &worktree{h: h, dir: h.t.TempDir()}
	w.env = append(os.Environ(), "HOME="+h.t.TempDir(), "GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0", "GIT_SSL_CAINFO="+h.caFile(),
		"GIT_AUTHOR_NAME="+user, "GIT_AUTHOR_EMAIL="+user+"@example.com", "GIT_COMMITTER_NAME="+user, "GIT_COMMITTER_EMAIL="+user+"@example.com")
	w.git("init", "-q", "-b", "main")
	w.git("remote", "add", "hub", fmt.Sprintf("https://%s:%s@%s/git/fleet", user, token, h.address))
	eventually(h.t, time.Minute, "the hub that leads knowing the role of "+user, func() error {
		out, err := w.try("ls-remote", "hub")
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	return w
}

func (w *worktree) try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	args = append(append(slices.Clone(w.h.in), "git"), args...)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = w.dir, w.env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (w *worktree) git(args ...string) string {
	w.h.t.Helper()
	out, err := w.try(args...)
	if err != nil {
		w.h.t.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func (w *worktree) commit(message string, files map[string]string) {
	w.h.t.Helper()
	for name, content := range files {
		path := filepath.Join(w.dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			w.h.t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			w.h.t.Fatal(err)
		}
	}
	w.git("add", "-A")
	w.git("commit", "-q", "-m", message)
}

var releaseName = regexp.MustCompile(`Release (r-[0-9]+)`)

// push pushes main and returns its release.
func (w *worktree) push() string {
	w.h.t.Helper()
	return w.released(w.git("push", "hub", "main"))
}

// released returns the release that a push named in the terminal. What the hub could not release at once, or has accepted before its answer was
// lost, it releases by itself.
func (w *worktree) released(out string) string {
	w.h.t.Helper()
	if found := releaseName.FindStringSubmatch(out); found != nil {
		return found[1]
	}
	if !strings.Contains(out, "not released yet") && !strings.Contains(out, "up-to-date") {
		w.h.t.Fatalf("the push names no release:\n%s", out)
	}
	return awaitCommit(w)
}

// badText in a bundle makes simulated sites go back from it.
const badText = "broken-on-purpose"

// simulate runs sites against the hub until the test ends, and returns when all are enrolled.
func simulate(h *hubProcess, name string, count int, labels ...string) *sim.Sim {
	h.t.Helper()
	return simulateOver(h, sim.Line{}, name, count, labels...)
}

func simulateOver(h *hubProcess, line sim.Line, name string, count int, labels ...string) *sim.Sim {
	h.t.Helper()
	roots, err := os.ReadFile(h.caFile())
	if err != nil {
		h.t.Fatal(err)
	}
	return runSimulation(h, sim.Config{
		Hub: h.url(), Roots: roots, Sites: count, Name: name, Line: line, Healthy: 200 * time.Millisecond, Bad: badText, Log: slog.New(slog.DiscardHandler),
		Tokens: func(_ context.Context, uses int) (string, error) {
			args := []string{"fleet", "token", "create", "--servers", "0", "--uses", fmt.Sprint(uses)}
			for _, l := range labels {
				args = append(args, "--label", l)
			}
			out, errs, err := h.try(args...)
			if err != nil {
				return "", fmt.Errorf("%w: %s", err, errs)
			}
			return strings.TrimSpace(out), nil
		},
	})
}

// runSimulation runs the sites until the test ends, and returns when all are online.
func runSimulation(h *hubProcess, config sim.Config) *sim.Sim {
	h.t.Helper()
	count := config.Sites
	s, err := sim.New(config)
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
	eventually(h.t, 2*time.Minute+time.Duration(count)*20*time.Millisecond, "simulated sites online", func() error {
		if f := s.Figures(); f.Online != int64(count) {
			return fmt.Errorf("%+v", f)
		}
		return nil
	})
	return s
}

// awaitActive waits until so many sites run a release in full.
func awaitActive(h *hubProcess, release string, sites int) {
	h.t.Helper()
	eventually(h.t, 2*time.Minute, fmt.Sprintf("%d sites at %s", sites, release), func() error {
		out, err := h.ask("kubectl", "get", "sites", "--field-selector", "status.current="+release, "-o", "name")
		if got := strings.Count(out, "site.inventory"); err != nil || got != sites {
			all, _ := h.ask("kubectl", "get", "sites")
			return fmt.Errorf("%d are, %w; hub says:\n%s", got, err, all)
		}
		return nil
	})
}

// pool is the hub's authority as a pool.
func pool(t *testing.T, file string) *x509.CertPool {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	p := x509.NewCertPool()
	p.AppendCertsFromPEM(data)
	return p
}
