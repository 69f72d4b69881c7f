package hostupdate

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/atollhq/atoll/pkg/trade/oom"
)

//go:embed apt.sh
var aptScript string

const (
	commandTimeout = time.Hour
	tailBytes      = 200
)

// run starts the command. The caller holds mu.
func (h *Host) run(ctx context.Context, id string) error {
	if h.last.ID != id {
		h.last = &attempt{ID: id}
	}
	h.last.Boot = h.Boot()
	if h.last.Number++; h.last.Number > maxAttempts {
		return fmt.Errorf("the command was interrupted %d times; it must neither reboot the host nor restart atoll", maxAttempts)
	}
	if err := errors.Join(os.MkdirAll(filepath.Dir(h.LogFile), 0o700), h.save()); err != nil {
		return err
	}
	log, err := os.OpenFile(h.LogFile, os.O_RDWR|os.O_CREATE|os.O_TRUNC|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	argv := strings.Fields(h.Command)
	name := argv[0]
	if h.Command == "apt" {
		argv = []string{"/bin/sh", "-c", aptScript}
	}
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	cmd := detached(ctx, argv)
	cmd.Stdout, cmd.Stderr = log, log // a pipe would break when atoll restarts
	if err := cmd.Start(); err != nil {
		cancel()
		return errors.Join(fmt.Errorf("start host-update-command: %w", err), log.Close())
	}
	h.Log.Info("host update started", "command", name, "log", h.LogFile)
	h.running, h.last.PID, h.last.Process = true, cmd.Process.Pid, identify(cmd.Process.Pid)
	go func() {
		defer cancel()
		err := cmd.Wait()
		if ctx.Err() != nil {
			err = fmt.Errorf("stopped after %s", commandTimeout)
		}
		if err != nil {
			err = fmt.Errorf("%s: %w: %s (see %s)", name, err, tail(log), h.LogFile)
		}
		_ = log.Close() // only the command has written
		h.mu.Lock()
		defer h.mu.Unlock()
		h.running = false
		h.finish(err)
	}()
	return h.save()
}

// reboot starts the reboot. The caller holds mu.
func (h *Host) reboot(ctx context.Context) error {
	argv, err := h.RebootCommand()
	if err != nil {
		return err
	}
	h.Log.Info("rebooting for a host update")
	h.rebooting = true
	go func() {
		cmd := detached(ctx, argv)
		// The shutdown may kill the command that began it.
		if text, err := cmd.CombinedOutput(); err != nil && (cmd.ProcessState == nil || cmd.ProcessState.Exited()) {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.rebooting, h.last.Failure = false, fmt.Sprintf("%s: %v: %.200s", argv[0], err, text)
		}
	}()
	return nil
}

// detached returns a command in its own session, without atoll's environment, which holds tokens.
func detached(ctx context.Context, argv []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.SysProcAttr, cmd.WaitDelay = "/", &syscall.SysProcAttr{Setsid: true}, time.Minute
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	oom.Unprotect(cmd)
	return cmd
}

// tail returns the end of a log, as one line.
func tail(log *os.File) string {
	info, err := log.Stat()
	if err != nil || info.Size() == 0 {
		return "no output"
	}
	text := make([]byte, tailBytes)
	n, _ := log.ReadAt(text, max(0, info.Size()-tailBytes)) // a short log ends early
	return strings.Join(strings.Fields(string(text[:n])), " ")
}

// Boot identifies this boot of the host. The kernel's ID alone would outlast the reboot of a container.
func Boot() string { return identify(1) }

// identify returns a text that no later process with the same PID has, or "" if the process has ended.
func identify(pid int) string {
	const state, startTime = 0, 19 // among the fields after the name, see proc_pid_stat(5)
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	boot, bootErr := os.ReadFile("/proc/sys/kernel/random/boot_id")
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if err != nil || bootErr != nil || len(fields) <= startTime || fields[state] == "Z" {
		return ""
	}
	return strings.TrimSpace(string(boot)) + "/" + fields[startTime]
}
