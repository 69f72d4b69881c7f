package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/host/daemon"
	"github.com/atollhq/atoll/pkg/volume/control"
)

const (
	logName     = "replicator.log"
	maxLogBytes = 4 << 20

	// responseTimeout is how long a replicator may take to start or to report before that is a problem.
	responseTimeout = 6 * control.ReportInterval
)

// Run implements run.Component. It is ready at once. When ctx ends it leaves the replicator running, unless the machine
// is shutting down.
func (s *Supervisor) Run(ctx context.Context, ready func()) error {
	ready()
	restarts := retry.Backoff{First: 100 * time.Millisecond, Max: 10 * time.Second}
	for ctx.Err() == nil {
		began := time.Now()
		err := s.supervise(ctx)
		if err == nil || time.Since(began) > time.Minute {
			restarts.Reset()
		}
		if err != nil && ctx.Err() == nil {
			s.publish(State{Problem: control.NewError(remedy.Wrap(err, "read %s", s.logFile().Path))})
			restarts.Wait(ctx)
		}
	}
	s.stopIfShuttingDown(ctx)
	return nil
}

// supervise follows one replicator to its end, or waits until one may be needed.
func (s *Supervisor) supervise(ctx context.Context) error {
	conn, hello, err := s.dial(ctx)
	if absent(err) {
		s.publish(State{Known: true, Problem: s.State().Problem})
		if desired := s.latestDesired(); desired == nil || !s.needed(desired) {
			s.publish(State{Known: true})
			loop.Wait(ctx, s.applied)
			return nil
		}
		conn, hello, err = s.start(ctx)
	}
	if err != nil {
		return err
	}
	return s.session(ctx, conn, hello)
}

// absent reports whether an error of dial shows that no replicator runs, or that it is on its way out.
func absent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF)
}

// needed is also true for a copy that no record names, which the replicator then reports.
func (s *Supervisor) needed(desired *control.Desired) bool {
	for _, r := range desired.Volumes {
		if r.Owner == desired.Node || r.Placed(desired.Node) {
			return true
		}
	}
	copies, _ := os.ReadDir(filepath.Join(s.cfg.Dir, control.CopiesDir)) // missing before the first volume
	return len(copies) > 0
}

func (s *Supervisor) start(ctx context.Context) (conn *control.Conn, hello control.Hello, err error) {
	cmd := exec.Command(s.cfg.Binary)
	// Package replicator says why it needs a mount namespace of its own, whose mounts Go makes private.
	cmd.Dir, cmd.SysProcAttr = s.cfg.Dir, &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	listens := func() bool {
		conn, hello, err = s.dial(ctx)
		return !absent(err)
	}
	if err := daemon.Start(ctx, cmd, s.logFile(), responseTimeout, listens); err != nil {
		return nil, hello, fmt.Errorf("start the replicator: %w", err)
	}
	s.log.Info("replicator started", "pid", cmd.Process.Pid)
	return conn, hello, err
}

func (s *Supervisor) logFile() daemon.Log {
	return daemon.Log{Path: filepath.Join(s.cfg.Dir, logName), MaxBytes: maxLogBytes}
}
