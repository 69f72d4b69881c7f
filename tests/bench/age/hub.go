package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/tests/bench/gauge"
)

// hub is a hub process and a working copy of its repository.
type hub struct {
	binary, dir string
	cost        figures

	address string
	cmd     *exec.Cmd
	ended   chan struct{}
}

func (h *hub) dataDir() string   { return filepath.Join(h.dir, "hub") }
func (h *hub) workDir() string   { return filepath.Join(h.dir, "work") }
func (h *hub) tokenFile() string { return filepath.Join(h.dir, "token") }
func (h *hub) remote() string    { return "https://" + h.address + "/git/fleet" }

// start returns when the hub is ready.
func (h *hub) start(ctx context.Context) error {
	free, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	h.address = free.Addr().String()
	if err := free.Close(); err != nil {
		return err
	}
	var log bytes.Buffer
	cmd, ended := exec.CommandContext(ctx, h.binary, "hub", "-d", h.dataDir(), "--listen", h.address, "--api-arg", "profiling=true"), make(chan struct{})
	cmd.Stderr, cmd.SysProcAttr = &log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	h.cmd, h.ended = cmd, ended
	go func() {
		_ = cmd.Wait() // the log says more
		close(ended)
	}()
	for retry.Sleep(ctx, 200*time.Millisecond) {
		select {
		case <-ended:
			return fmt.Errorf("the hub has ended:\n%s", log.String())
		default:
		}
		if _, err := h.get(ctx, "/readyz"); err == nil {
			return nil
		}
	}
	return ctx.Err()
}

func (h *hub) stop() {
	if h.cmd != nil {
		_ = h.cmd.Process.Signal(syscall.SIGTERM) // the process may have ended
		<-h.ended
		h.cmd = nil
	}
}

// token is empty until the user has been created.
func (h *hub) token() string {
	token, _ := os.ReadFile(h.tokenFile())
	return strings.TrimSpace(string(token))
}

func (h *hub) get(ctx context.Context, path string) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+h.address+path, nil)
	if err != nil {
		return nil, err
	}
	if path != "/readyz" {
		r.Header.Set("Authorization", "Bearer "+h.token())
	}
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // its own child
	answer, err := (&http.Client{Transport: transport}).Do(r)
	if err != nil {
		return nil, err
	}
	defer func() { _ = answer.Body.Close() }()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("get %s: %s", path, answer.Status)
	}
	return io.ReadAll(answer.Body)
}

// cpuSeconds is zero for a hub that does not run.
func (h *hub) cpuSeconds() float64 {
	if h.cmd == nil {
		return 0
	}
	return gauge.FamilyCPU(h.cmd.Process.Pid)
}

// awaitQuiet waits for the work that follows a start or a push in the background.
func (h *hub) awaitQuiet(ctx context.Context) error {
	const stretch, quietSeconds = 3 * time.Second, 0.09
	for range 200 {
		before := h.cpuSeconds()
		if !retry.Sleep(ctx, stretch) {
			return ctx.Err()
		}
		if h.cpuSeconds()-before <= quietSeconds {
			return nil
		}
	}
	return errors.New("the hub is still busy after ten minutes")
}

// anonymousMiB and peakMiB include the hub's workers.
func (h *hub) anonymousMiB() (sum float64) {
	for _, pid := range append(gauge.Children(h.cmd.Process.Pid), h.cmd.Process.Pid) {
		sum += gauge.StatusMiB(pid, "RssAnon")
	}
	return sum
}

func (h *hub) peakMiB() float64 {
	return gauge.StatusMiB(h.cmd.Process.Pid, "VmHWM") + gauge.ChildrenPeakMiB(h.cmd.Process.Pid)
}

// saveProfiles begins to profile the hubs, unless dir is empty. wait returns when the profiles are written.
func saveProfiles(ctx context.Context, dir string, hubs []*hub) (wait func() error) {
	var g errgroup.Group
	for _, h := range hubs {
		if dir == "" {
			break
		}
		g.Go(func() error {
			for _, p := range [][2]string{{"cpu", "profile?seconds=25"}, {"heap", "heap"}} {
				data, err := h.get(ctx, "/debug/pprof/"+p[1])
				if err != nil {
					return err
				}
				if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, filepath.Base(h.dir)+"."+p[0]), data, 0o600)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait
}

func (h *hub) git(ctx context.Context, args ...string) error {
	_, err := h.gitWith(ctx, nil, args...)
	return err
}

func (h *hub) gitWith(ctx context.Context, input io.Reader, args ...string) (string, error) {
	options := []string{"-C", h.workDir(), "-c", "user.name=bench", "-c", "user.email=bench@example.com", "-c", "gc.auto=0", "-c", "maintenance.auto=false"}
	cmd := exec.CommandContext(ctx, "git", append(options, args...)...)
	cmd.Env = append(os.Environ(), "GIT_SSL_NO_VERIFY=1", "no_proxy=127.0.0.1",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=http.extraHeader", "GIT_CONFIG_VALUE_0=Authorization: Bearer "+h.token())
	var problems bytes.Buffer
	cmd.Stdin, cmd.Stderr = input, &problems
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w\n%s", args[0], err, problems.String())
	}
	return string(out), nil
}

func appName(app int) string { return fmt.Sprintf("app%02d", app) }
func appFile(app int) string { return "apps/" + appName(app) + "/objects.yaml" }

func (h *hub) write(name, text string) error {
	path := filepath.Join(h.workDir(), name)
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
}

// push releases a new image of one app, with a tag.
func (h *hub) push(ctx context.Context, app int, version string) error {
	refs := []string{"main", version}
	if os.Getenv("ATOLL_BENCH_NO_TAGS") != "" { // hubs before 0.4 accept no more than 1,000 refs
		refs = refs[:1]
	}
	return errors.Join(h.write(appFile(app), gauge.App(appName(app), version, 2)),
		h.git(ctx, "add", "-A"), h.git(ctx, "commit", "-q", "-m", "Release "+version), h.git(ctx, "tag", "-m", version, version),
		h.git(ctx, append([]string{"push", "-q", h.remote()}, refs...)...))
}
