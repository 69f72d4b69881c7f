package replicator

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	ossignal "os/signal"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/tuning"
)

const (
	// lockWait is how long the replicator before this one may take to exit.
	lockWait = 10 * time.Second
	// exitTimeout bounds closing the copies. It is only an optimisation: a copy recovers from any way of ending.
	exitTimeout = 5 * time.Second
)

// Main is the replicator's process. Its working directory is supervisor.Config.Dir, and binary is the path that it was
// started from.
func Main(binary string, log *slog.Logger) error {
	if err := isolateMounts(); err != nil {
		return err
	}
	syscall.Umask(0o077)
	lock, err := lockDirectory()
	if err != nil {
		return err
	}
	defer lock.Close()
	scheduler := tuning.NewScheduler()
	debug.SetGCPercent(50)
	unprotected := protect()
	if unprotected != nil {
		log.Warn("going on without a guard against memory pressure", "err", unprotected)
	}

	ctx, stop := ossignal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := os.Remove(control.SocketName); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: control.SocketName})
	if err != nil {
		return fmt.Errorf("create the control socket: %w", err)
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	log.Info("replicator started", "binary", binary)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		run(ctx, cancel, socket, process{dir: dir, binary: binary, unprotected: unprotected}, log)
	}()
	for ; ctx.Err() == nil; retry.Sleep(ctx, control.ReportInterval) {
		scheduler.TuneThreads()
		// Without its socket, as after atoll was uninstalled, nothing could stop this process or change a record for
		// it.
		if _, err := os.Lstat(control.SocketName); errors.Is(err, fs.ErrNotExist) && ctx.Err() == nil {
			log.Error("stopping because the control socket has been removed")
			cancel()
		}
	}
	select {
	case <-closed:
		log.Info("replicator stopped")
		return nil
	case <-time.After(exitTimeout):
		return fmt.Errorf("the copies were not closed within %v", exitTimeout)
	}
}

// lockDirectory makes this the directory's only replicator.
func lockDirectory() (*os.File, error) {
	lock, err := os.Open(".")
	if err != nil {
		return nil, err
	}
	for deadline := time.Now().Add(lockWait); syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil; {
		if time.Now().After(deadline) {
			return nil, errors.Join(errors.New("another replicator is using this directory"), lock.Close())
		}
		time.Sleep(10 * time.Millisecond)
	}
	return lock, nil
}
