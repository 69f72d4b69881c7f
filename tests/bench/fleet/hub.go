package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/lab"
)

// The port is free: the network is this program's own.
const (
	hubPort    = "8443"
	hubAddress = "127.0.0.1:" + hubPort
)

// hub is a process that is measured.
type hub struct {
	program, dir string
	address      string
	args         []string
	limit        *lab.MemoryLimit
	died         func(error) // is told when it ends by itself

	cmd     *exec.Cmd
	killed  atomic.Bool
	ended   chan struct{}
	mostMiB float64
}

func (h *hub) kubeconfig() string { return filepath.Join(h.dir, "admin.kubeconfig") }

// start returns when the hub is ready. Its profiles are at /debug/pprof.
func (h *hub) start(ctx context.Context) error {
	var log bytes.Buffer
	h.cmd = exec.Command(h.program, "hub", "--data-dir", h.dir, "--listen", h.address, "--api-arg", "profiling=true")
	h.cmd.Args = append(h.cmd.Args, h.args...)
	h.cmd.Stdout, h.cmd.Stderr = &log, &log
	h.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := h.cmd.Start(); err != nil {
		return err
	}
	h.killed.Store(false)
	h.ended = make(chan struct{})
	go func() {
		defer close(h.ended)
		if err := h.cmd.Wait(); !h.killed.Load() {
			h.died(fmt.Errorf("the hub has ended (if killed, then for want of memory): %w\n%s", err, log.Bytes()[max(0, log.Len()-2000):]))
		}
	}()
	if err := h.limit.Join(h.cmd.Process.Pid); err != nil {
		return err
	}
	return awaitReady(ctx, h.address)
}

func awaitReady(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	web := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}} //nolint:gosec // asks only whether it is up
	for {
		if answer, err := web.Get("https://" + address + "/readyz"); err == nil {
			answer.Body.Close()
			if answer.StatusCode == http.StatusOK {
				return nil
			}
		}
		if err := wait(ctx, 200*time.Millisecond); err != nil {
			return fmt.Errorf("wait for the hub: %w", err)
		}
	}
}

func (h *hub) kill() error {
	if _, err := h.peakMiB(); err != nil {
		return err
	}
	h.killed.Store(true)
	err := h.cmd.Process.Kill()
	<-h.ended
	return err
}

// stop frees the address for the next build.
func (h *hub) stop() {
	if h.ended != nil {
		h.killed.Store(true)
		_ = h.cmd.Process.Kill() // it may have ended
		<-h.ended
	}
}

// peakMiB is the most that it ever had resident, its program's pages, its workers and the processes before it included.
func (h *hub) peakMiB() (float64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", h.cmd.Process.Pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kB float64
	_, err = fmt.Sscan(rest, &kB)
	h.mostMiB = max(h.mostMiB, kB/1024+gauge.ChildrenPeakMiB(h.cmd.Process.Pid))
	return h.mostMiB, err
}

func (h *hub) cpuSeconds() float64 { return gauge.FamilyCPU(h.cmd.Process.Pid) }

// client runs a program as the hub's administrator, and returns what it prints.
func (h *hub) client(ctx context.Context, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), "ATOLL_FLEET_KUBECONFIG="+h.kubeconfig(), "KUBECONFIG="+h.kubeconfig(), "KUBECACHEDIR="+h.dir+"-cache", "GIT_SSL_NO_VERIFY=1")
	var problems bytes.Buffer
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", name, err, problems.String())
	}
	return string(out), nil
}
