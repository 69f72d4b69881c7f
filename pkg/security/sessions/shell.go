package sessions

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
	"github.com/atollhq/atoll/pkg/trade/oom"
)

// killAfter is how long the processes of an interrupted shell have between SIGHUP and SIGKILL.
const killAfter = 2 * time.Second

// RootShell returns root's shell and home directory from a passwd file, or else /bin/sh and /.
func RootShell(passwd string) (path, home string) {
	path, home = "/bin/sh", "/"
	data, _ := os.ReadFile(passwd) // the defaults remain
	for line := range strings.Lines(string(data)) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if len(fields) != 7 || fields[2] != "0" {
			continue
		}
		if info, err := os.Stat(fields[5]); err == nil && info.IsDir() {
			home = fields[5]
		}
		// Hardened hosts give root no login shell. The allow list has decided already.
		if _, err := exec.LookPath(fields[6]); err == nil && !slices.Contains([]string{"nologin", "false"}, filepath.Base(fields[6])) {
			path = fields[6]
		}
		break
	}
	return path, home
}

// command has an environment of its own, because atoll's holds tokens.
func (s *Service) command(r session.Request) *exec.Cmd {
	path, home := s.cfg.Shell()
	cmd := &exec.Cmd{Path: path, Args: []string{"-" + filepath.Base(path)}, Dir: home, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	if r.Command != "" {
		cmd.Args = []string{filepath.Base(path), "-c", r.Command}
	}
	cmd.Env = []string{
		"HOME=" + home, "SHELL=" + path, "USER=root", "LOGNAME=root", "LANG=C.UTF-8", "ATOLL_SESSION=" + r.ID,
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin",
	}
	if r.Terminal != nil {
		cmd.Env = append(cmd.Env, "TERM="+cmp.Or(r.Terminal.Type, "xterm"))
	}
	oom.Unprotect(cmd)
	return cmd
}

func (s *Service) shell(conn *stream.Conn, r session.Request) (outcome string, err error) {
	if err := awaitStart(conn); err != nil {
		return "", err
	}
	cmd := s.command(r)
	files, err := start(cmd, r.Terminal)
	if err != nil {
		return "", remedy.Wrap(fmt.Errorf("start a shell on node %s: %w", s.cfg.Node, err), "check root's shell in /etc/passwd there")
	}
	_ = oom.Set(cmd.Process.Pid, 0) // for hosts without sh, on which Unprotect does nothing

	go files.feed(conn) // ends with the stream, which the caller closes
	out := session.NewSender(conn)
	exited, finished := make(chan struct{}), make(chan struct{})
	var outputs sync.WaitGroup
	for kind, file := range files.outputs {
		outputs.Go(func() {
			_ = out.Copy(kind, output{file, files.terminal, exited}) // a terminal ends with EIO; the stream has its own error
		})
	}
	go func() {
		defer close(finished)
		_ = cmd.Wait() // ProcessState has the result
		close(exited)
		if files.terminal {
			_ = files.input.SetReadDeadline(time.Now().Add(drainFor))
		}
		outputs.Wait()
	}()
	select {
	case <-finished:
		files.close()
	case <-conn.Done():
		if s.cfg.Stopping() {
			files.leaveOpen()
		} else {
			files.close()
			hangUp(cmd.Process.Pid)
		}
		return "", cmp.Or(conn.Err(), io.ErrUnexpectedEOF) // without waiting for a process that hangs in the kernel
	}
	code := cmd.ProcessState.ExitCode()
	if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		code = 128 + int(status.Signal())
	}
	return fmt.Sprintf("exit code %d", code), out.Send(session.Message{Type: session.Exit, Data: []byte{byte(code)}})
}

// drainFor is how long a terminal may be silent after its shell has exited. A background job may keep it open.
const drainFor = 200 * time.Millisecond

// output reads what a shell writes. Pipes are read to their end, as sshd does.
type output struct {
	file     *os.File
	terminal bool
	exited   <-chan struct{}
}

func (o output) Read(p []byte) (int, error) {
	select {
	case <-o.exited:
		if o.terminal { // anew for each read, because a slow uplink must not cost the last lines
			_ = o.file.SetReadDeadline(time.Now().Add(drainFor))
		}
	default:
	}
	return o.file.Read(p)
}

// hangUp ends every process of a Unix session. A shell puts its jobs into process groups of their own.
func hangUp(sid int) {
	signal := func(sig syscall.Signal) (found bool) {
		entries, _ := os.ReadDir("/proc") // atoll does not start without it
		for _, entry := range entries {
			if pid, err := strconv.Atoi(entry.Name()); err == nil {
				if of, err := unix.Getsid(pid); err == nil && of == sid {
					found = !errors.Is(syscall.Kill(pid, sig), syscall.ESRCH) || found
				}
			}
		}
		return found
	}
	for found, until := signal(syscall.SIGHUP), time.Now().Add(killAfter); found; found = signal(0) {
		if time.Now().After(until) {
			signal(syscall.SIGKILL)
			return
		}
		time.Sleep(killAfter / 20)
	}
}
