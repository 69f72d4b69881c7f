// Command atoll-ingress is the process that serves Ingress and Gateway API traffic on a node. It is carried in the runtime
// bundle and started by package supervisor, and it keeps running while atoll restarts.
//
// Usage: atoll-ingress CONTROL-SOCKET
//
// The process creates the control socket and then gives up root. It binds no port and reads no file but the system's
// CAs: the table and the listening sockets arrive over the control socket. Standard output is the access log, and
// descriptor 3 the log of failed requests.
//
// Started as atoll-replicator, the same binary is the replicator of replicated volumes; see package replicator. The two
// share Go's runtime and TLS, which keeps the download small.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	stdlog "log"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"sync"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/lean"
	"github.com/atollhq/atoll/pkg/ingress/accesslog"
	"github.com/atollhq/atoll/pkg/ingress/proxy"
	"github.com/atollhq/atoll/pkg/volume/replicator"
)

const (
	nobody     = 65534
	timerSlack = 50 * time.Microsecond // the kernel's default
	// gcPercent trades a few MiB for fewer collections: the live heap is so small that the default collects many times a
	// second under load.
	gcPercent = 450
	// softMemoryLimitBytes makes the collector work harder when thousands of connections are open.
	softMemoryLimitBytes = 256 << 20
)

func main() {
	log := slog.New(slog.NewTextHandler(os.Stderr, nil)).With("pid", os.Getpid())
	// Sales pass through the proxy and the replicator, which must not wait behind a busy atoll.
	if err := lean.RaisePriority(); err != nil {
		log.Warn("running at the default priority", "err", err)
	}
	if filepath.Base(os.Args[0]) == "atoll-replicator" {
		if err := replicator.Main(os.Args[0], log); err != nil {
			log.Error("replicator failed", "err", err)
			os.Exit(1)
		}
		return
	}
	if err := run(log); err != nil {
		log.Error("proxy failed", "err", err)
		os.Exit(1)
	}
}

func run(log *slog.Logger) error {
	if len(os.Args) != 2 {
		return errors.New("atoll starts this binary itself; usage: atoll-ingress CONTROL-SOCKET")
	}
	// http.Transport quotes there, without a rate limit, whatever a backend sends after a response, such as a body for
	// HEAD. Those bytes may be a user's data.
	stdlog.SetOutput(io.Discard)
	debug.SetGCPercent(gcPercent)
	debug.SetMemoryLimit(softMemoryLimitBytes)
	// An idle atoll has coarse timers, and its children inherit them.
	if err := prctl(syscall.PR_SET_TIMERSLACK, uintptr(timerSlack)); err != nil {
		log.Warn("timers may be late", "err", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	syscall.Umask(0o077)
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: os.Args[1]})
	if err != nil {
		return fmt.Errorf("create the control socket: %w", err)
	}
	if err := dropPrivileges(); err != nil {
		// A user namespace may have no other user than root.
		log.Warn("cannot give up root", "err", err)
	}

	log.Info("proxy started", "binary", os.Args[0])
	d := &daemon{proxy: proxy.New(log), binary: os.Args[0], log: log}
	access, failures := accesslog.New(os.Stdout, log), accesslog.New(os.NewFile(3, "failed.log"), log)
	d.proxy.AccessLog, d.proxy.FailureLog = access.Add, failures.AddFailure
	drained := make(chan struct{})
	var writing sync.WaitGroup
	writing.Go(func() { access.Run(drained) })
	writing.Go(func() { failures.Run(drained) })
	d.serve(ctx, socket)
	d.sockets.Close()
	log.Info("draining connections")
	d.proxy.Drain(context.Background())
	close(drained)
	writing.Wait()
	log.Info("proxy stopped")
	return nil
}

// dropPrivileges also clears all capabilities, and makes the process's memory unreadable for its new user.
func dropPrivileges() error {
	if os.Geteuid() != 0 {
		return nil
	}
	if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(nobody), syscall.Setuid(nobody)); err != nil {
		return err
	}
	const setNoNewPrivs = 38 // from linux/prctl.h
	return prctl(setNoNewPrivs, 1)
}

func prctl(option, value uintptr) error {
	if _, _, errno := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, option, value, 0); errno != 0 {
		return fmt.Errorf("prctl %d: %w", option, errno)
	}
	return nil
}
