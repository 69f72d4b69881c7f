// Package containerd runs the container runtime as a child process of the same binary, and loads images into it.
//
// The daemon is a child so that its memory shares the binary's pages and its restart is independent of Kubernetes' parts. The shims
// that hold running containers are not children of either: pods outlive a restart of atoll and of the daemon.
package containerd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/pkg/host/daemon"
)

// Config is what the daemon needs from the node.
type Config struct {
	Settings   Settings
	Executable string // the atoll binary
	ConfigFile string // where the daemon's configuration is written
	LogFile    string
	Path       string // PATH of the daemon and so of shims, runc and CNI plugins
	// Environment is asked before each start of the daemon; nil gives it the environment of this process.
	Environment Environment
	// Repair, if set, is called before the first start of the daemon, and again after each failure.
	Repair func(context.Context) error
}

// Environment prepares the daemon's environment, and any files that it reads at its start.
type Environment interface{ Prepare() (environ []string) }

// New returns the component. It is ready when it answers for pods.
func New(cfg Config, log *slog.Logger) *Daemon {
	return &Daemon{cfg: cfg, log: log, restarts: make(chan chan struct{})}
}

// Daemon is the node's containerd.
type Daemon struct {
	cfg      Config
	log      *slog.Logger
	restarts chan chan struct{} // each request is closed when the new daemon answers
}

// Name implements run.Component.
func (*Daemon) Name() string { return "containerd" }

// Run implements run.Component.
func (d *Daemon) Run(ctx context.Context, ready func()) error {
	if d.cfg.Repair != nil {
		if err := d.cfg.Repair(ctx); err != nil {
			return err
		}
	}
	for {
		var request chan struct{}
		if err := d.runOnce(ctx, ready, &request); err != nil || request == nil || ctx.Err() != nil {
			return err
		}
		ready = func() { close(request) }
	}
}

// Restart replaces the daemon with one that reads its configuration and environment anew, and waits until that one
// answers. Containers keep running; pulls and exec sessions in progress are cut.
func (d *Daemon) Restart(ctx context.Context) error {
	request := make(chan struct{})
	select {
	case d.restarts <- request:
	case <-ctx.Done():
		return fmt.Errorf("restart containerd, which is not running: %w", ctx.Err())
	}
	select {
	case <-request:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the restarted containerd: %w", ctx.Err())
	}
}

// runOnce runs the daemon until it fails, ctx ends or a restart is requested, which it then stores in request.
func (d *Daemon) runOnce(ctx context.Context, ready func(), request *chan struct{}) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, dir := range []string{d.cfg.Settings.Root, d.cfg.Settings.State, filepath.Dir(d.cfg.ConfigFile), filepath.Dir(d.cfg.LogFile), filepath.Dir(d.cfg.Settings.Socket), d.cfg.Settings.OptDir, d.cfg.Settings.CNIConf} {
		if err := os.MkdirAll(dir, 0o711); err != nil {
			return fmt.Errorf("make containerd's folder: %w", err)
		}
	}
	toml, err := d.cfg.Settings.TOML()
	if err != nil {
		return err
	}
	if _, err := atomicfile.WriteIfChanged(d.cfg.ConfigFile, toml, 0o600); err != nil {
		return err
	}
	output := daemon.Log{Path: d.cfg.LogFile, MaxBytes: maxLog}
	logFile, err := output.Open()
	if err != nil {
		return err
	}
	defer logFile.Close()
	earlier, _ := logFile.Seek(0, io.SeekEnd) // at worst, an earlier daemon is quoted

	environ := os.Environ()
	if d.cfg.Environment != nil {
		environ = d.cfg.Environment.Prepare()
	}
	cmd := exec.Command(d.cfg.Executable, "containerd", "--config", d.cfg.ConfigFile)
	cmd.Env = append(withoutPath(environ), "PATH="+d.cfg.Path, "GOGC=50")
	cmd.Stdout, cmd.Stderr = logFile, logFile
	// The daemon must not outlive this process: the next one would fight it for its database. And it must not hear SIGTERM while it starts: what it then
	// has not reached yet of the containers that run it takes for dead, and removes it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}

	exited := make(chan error, 1)
	started := make(chan error, 1)
	go func() {
		// The death signal is tied to the thread that made the child, so that thread has to live as long as the child.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			exited <- cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("start containerd: %w", err)
	}
	var serves atomic.Bool
	serving := make(chan struct{})
	go d.signalReady(ctx, func() { serves.Store(true); ready(); close(serving) })
	var restarts chan chan struct{} // nil while the daemon starts
	for up := serving; *request == nil && ctx.Err() == nil; {
		select {
		case err := <-exited:
			return fmt.Errorf("containerd ended: %w; its last words: %s", orNil(err), daemon.LastWords(tail(d.cfg.LogFile, earlier)))
		case <-up:
			up, restarts = nil, d.restarts
		case <-time.After(time.Minute):
			output.Rotate()
		case *request = <-restarts:
		case <-ctx.Done():
		}
	}
	if serves.Load() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-exited:
			return nil
		case <-time.After(4 * time.Second):
		}
	}
	_ = cmd.Process.Kill()
	<-exited
	return nil
}

// signalReady waits until the daemon answers for pods. Its socket accepts connections before that, and a kubelet that is told
// "not initialized yet" gives up.
func (d *Daemon) signalReady(ctx context.Context, ready func()) {
	conn, err := grpc.NewClient("unix://"+d.cfg.Settings.Socket, grpc.WithTransportCredentials(insecure.NewCredentials()), // a socket for root alone
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1, MaxDelay: 20 * time.Millisecond}, MinConnectTimeout: time.Second}))
	if err != nil {
		d.log.Error("cannot ask containerd whether it is ready", "err", err)
		return
	}
	defer conn.Close()
	client := cri.NewRuntimeServiceClient(conn)
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err := client.Version(attempt, &cri.VersionRequest{})
		cancel()
		if err == nil {
			ready()
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func orNil(err error) error {
	if err == nil {
		return errors.New("exit status 0")
	}
	return err
}

func withoutPath(env []string) []string {
	out := make([]string, 0, len(env)+2)
	for _, e := range env {
		if !strings.HasPrefix(e, "PATH=") && !strings.HasPrefix(e, "NOTIFY_SOCKET=") {
			out = append(out, e)
		}
	}
	return out
}

// maxLog is the size in bytes at which containerd's log is rotated; one old file is kept.
const maxLog = 16 << 20

// tail returns the end of a log from offset on, or "". That is enough for the stack traces of all goroutines.
func tail(path string, offset int64) string {
	const most = 4 << 20
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	size, _ := f.Seek(0, io.SeekEnd)
	if offset > size { // the log was rotated
		offset = 0
	}
	data, _ := io.ReadAll(io.NewSectionReader(f, max(offset, size-most), most))
	return string(data)
}
