package supervisor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/pkg/host/daemon"
	"github.com/atollhq/atoll/pkg/ingress/control"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/trade/oom"
)

// process is a connection to a running proxy.
type process struct {
	handle     *os.Process
	binary     string
	socketName string
	conn       *net.UnixConn
	timeout    time.Duration
	results    chan control.Result
	lost       chan struct{}         // closed when the connection has ended
	overflows  []route.OverflowCount // of the last result
	requests   []traffic.Counts      // likewise
}

// start runs a new proxy, which has no routes and no sockets yet.
func start(ctx context.Context, cfg Config, log *slog.Logger) (p *process, err error) {
	name := socketPrefix + rand.Text()[:8] + socketSuffix
	cmd := exec.Command(cfg.Binary, name)
	cmd.Dir = cfg.Dir
	// A disk without room for a new file must not keep the proxy from serving.
	discard, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = discard.Close() }()
	cmd.Stdout, cmd.ExtraFiles = discard, []*os.File{discard}
	accessLog, accessErr := cfg.logFile(accessLogName).Open()
	if accessErr == nil {
		defer func() { _ = accessLog.Close() }()
		cmd.Stdout = accessLog
	}
	failureLog, failureErr := cfg.logFile(failureLogName).Open()
	if failureErr == nil {
		defer func() { _ = failureLog.Close() }()
		cmd.ExtraFiles[0] = failureLog
	}
	err = daemon.Start(ctx, cmd, cfg.logFile(logName), cfg.ResponseTimeout, func() bool {
		p, _, _ = attach(ctx, cfg, name) // fails until the proxy listens
		return p != nil
	})
	if err != nil {
		removeSocket(cfg.Dir, name)
	} else if openErr := errors.Join(accessErr, failureErr); openErr != nil {
		log.Warn("ingress proxy lacks a log of requests", "err", openErr)
	}
	return p, err
}

// attach connects to the proxy behind a control socket, and returns the sockets that the proxy listens on. A proxy that
// does not introduce itself is killed, because it would hold the ports for ever.
func attach(ctx context.Context, cfg Config, socketName string) (*process, control.Sockets, error) {
	p := &process{
		socketName: socketName, timeout: cfg.ResponseTimeout,
		results: make(chan control.Result, 1), lost: make(chan struct{}),
	}
	var sockets control.Sockets
	err := daemon.Attach(ctx, filepath.Join(cfg.Dir, socketName), p.timeout, func(conn *net.UnixConn) (err error) {
		var hello control.Hello
		if p.handle, err = peer(conn); err == nil {
			hello, sockets, err = control.Receive[control.Hello](conn)
		}
		p.conn, p.binary = conn, hello.Binary
		return err
	})
	if err != nil {
		if p.handle != nil {
			if errors.Is(err, daemon.ErrUnresponsive) {
				_ = p.handle.Kill()
			}
			_ = p.handle.Release()
		}
		sockets.Close()
		return nil, nil, err
	}
	// A proxy that an earlier release started has inherited no protection. atoll logs a missing capability at its start.
	_ = oom.Set(p.handle.Pid, oom.Score())
	go p.receive()
	return p, sockets, nil
}

// peer returns the process that listens on the other end. The handle is a pidfd, so a signal cannot reach a later process
// with the same ID.
func peer(conn *net.UnixConn) (*os.Process, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	var credentials *unix.Ucred
	controlErr := raw.Control(func(fd uintptr) { credentials, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err := errors.Join(controlErr, err); err != nil {
		return nil, fmt.Errorf("identify the proxy's process: %w", err)
	}
	if credentials.Pid <= 0 {
		return nil, errors.New("the proxy runs in another PID namespace")
	}
	return os.FindProcess(int(credentials.Pid))
}

func (p *process) receive() {
	defer close(p.lost)
	for {
		result, _, err := control.Receive[control.Result](p.conn)
		if err != nil {
			return
		}
		select {
		case p.results <- result:
		default: // nobody has asked
		}
	}
}

// update sends a table and returns once the table is live. Without a table it checks that the proxy responds. After an
// error, the process must not be updated again.
func (p *process) update(ctx context.Context, table []byte, sockets control.Sockets) ([]route.Problem, error) {
	return p.send(ctx, control.Update{Table: table}, sockets)
}

func (p *process) send(ctx context.Context, update control.Update, sockets control.Sockets) ([]route.Problem, error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = p.conn.Close() })()
	if err := control.Send(p.conn, update, sockets); err == nil {
		select {
		case result := <-p.results:
			p.overflows, p.requests = result.Overflows, result.Requests
			return result.Problems, nil
		case <-p.lost:
		}
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("the process did not respond within %v", p.timeout)
	}
	return nil, errors.New("the process has exited")
}

func (p *process) release() {
	_ = p.conn.Close()
	<-p.lost
	_ = p.handle.Release()
}

// reap releases a proxy once it has exited. A proxy from before atoll re-executed itself is still a child, and nothing
// else waits for it. Wait fails at once for a proxy that init has adopted.
func (p *process) reap() {
	_, _ = p.handle.Wait()
	p.release()
}
