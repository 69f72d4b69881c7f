// Package daemon starts child processes that outlive atoll, attaches to their control sockets and rotates their logs.
//
// A child may belong to another release, so each caller keeps its own messages and file names. The caller also decides
// when to kill and restart: a hung ingress proxy is replaced, but killing a replicator would break mounted volumes.
package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// Start runs cmd in its own session, with log as standard error, and polls attached until that returns true. The child
// is killed if the timeout passes or ctx ends before then. The caller must not call cmd.Wait.
func Start(ctx context.Context, cmd *exec.Cmd, log Log, timeout time.Duration, attached func() bool) error {
	logFile, err := log.Open()
	if err != nil {
		return fmt.Errorf("open the log of %s: %w", cmd.Path, err)
	}
	defer func() { _ = logFile.Close() }()
	// The environment is empty because atoll's own contains tokens. The session keeps a terminal's signals away.
	cmd.Env, cmd.Stderr, cmd.SysProcAttr = []string{}, logFile, cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	cmd.SysProcAttr.Setsid = true
	if err := cmd.Start(); err != nil {
		return err
	}
	// This goroutine outlives the caller, as the child does.
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%s did not start within %v", cmd.Path, timeout))
	defer cancel()
	for !attached() {
		select {
		case <-exited:
			return fmt.Errorf("%s exited while starting (%v)", cmd.Path, cmd.ProcessState)
		case <-ctx.Done():
			_ = cmd.Process.Kill()
			return context.Cause(ctx)
		case <-time.After(5 * time.Millisecond):
		}
	}
	return nil
}

// ErrUnresponsive means that a child listens on its socket but has not sent its first message in time.
var ErrUnresponsive = errors.New("the process does not respond")

// Attach connects to a control socket and calls hello to read the child's first message. The connection stays open
// only if Attach returns nil.
func Attach(ctx context.Context, socket string, timeout time.Duration, hello func(*net.UnixConn) error) error {
	dir, err := os.Open(filepath.Dir(socket))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	// A socket's path is limited to 107 bytes, and a data directory's path is not.
	short := fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(socket))
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: short})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, ErrUnresponsive)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	if err = hello(conn); !stop() {
		return context.Cause(ctx)
	} else if err != nil {
		_ = conn.Close()
	}
	return err
}
