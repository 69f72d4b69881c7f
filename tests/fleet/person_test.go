package fleet_test

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// person is somebody with an account of his own, on the host: the hub's port is brought there by a relay, for the host's own way does not lead
// to the network that the hub is in.
type person struct {
	h          *hubProcess
	name, home string
	id         string // of the token
	kubeconfig string // of the site
}

// relay brings the hub's port to the host and returns the address.
func relay(t *testing.T, h *hubProcess) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	netns := strings.TrimPrefix(h.in[1], "--net=")
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				far, err := dialIn(netns, h.address)
				if err != nil {
					return
				}
				defer far.Close()
				go func() { _, _ = io.Copy(far, conn); _ = far.(*net.TCPConn).CloseWrite() }()
				_, _ = io.Copy(conn, far)
			}()
		}
	}()
	return "https://" + l.Addr().String()
}

// dialIn connects from another network namespace. The thread that has gone there does not come back.
func dialIn(netns, address string) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	done := make(chan result, 1)
	go func() {
		runtime.LockOSThread()
		f, err := os.Open(netns)
		if err != nil {
			done <- result{nil, err}
			return
		}
		defer f.Close()
		if err := unix.Setns(int(f.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- result{nil, err}
			return
		}
		conn, err := net.DialTimeout("tcp", address, 10*time.Second)
		done <- result{conn, err}
	}()
	r := <-done
	return r.conn, r.err
}

// newPerson makes a user with a role at some sites, who logs in.
func newPerson(h *hubProcess, url, name, role, sites string) *person {
	t := h.t
	t.Helper()
	args := []string{"fleet", "user", "create", name, "--role", role}
	if sites != "" {
		args = append(args, "--sites", sites)
	}
	token := h.atoll(args...)
	p := &person{h: h, name: name, home: t.TempDir(), id: strings.Split(token, "_")[1]}
	file := filepath.Join(p.home, "given")
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	p.atoll("fleet", "login", url, "--token-file", file, "--ca-file", h.caFile())
	return p
}

func (p *person) command(ctx context.Context, args ...string) *exec.Cmd {
	program := binary(p.h.t)
	if p.h.stock != "" && len(args) > 0 && args[0] == "kubectl" {
		program, args = p.h.stock, args[1:]
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(s string) bool { return strings.HasPrefix(s, "KUBECONFIG=") }), "HOME="+p.home, "XDG_CONFIG_HOME="+filepath.Join(p.home, ".config"))
	if p.kubeconfig != "" {
		cmd.Env = append(cmd.Env, "KUBECONFIG="+p.kubeconfig)
	}
	return cmd
}

func (p *person) try(stdin string, args ...string) (string, string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cmd := p.command(ctx, args...)
	var out, errs bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &errs
	err := cmd.Run()
	return out.String(), errs.String(), err
}

func (p *person) atoll(args ...string) string {
	p.h.t.Helper()
	out, errs, err := p.try("", args...)
	if err != nil {
		p.h.t.Fatalf("%s: atoll %s: %v\n%s%s", p.name, strings.Join(args, " "), err, out, errs)
	}
	return strings.TrimSpace(out)
}

func (p *person) kubectl(args ...string) string {
	p.h.t.Helper()
	return p.atoll(append([]string{"kubectl"}, args...)...)
}

// start begins a command that goes on, and returns its lines.
func (p *person) start(t *testing.T, args ...string) (lines <-chan string, ended <-chan error, stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	cmd := p.command(ctx, append([]string{"kubectl"}, args...)...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	text, done := make(chan string, 1000), make(chan error, 1)
	go func() {
		for s := bufio.NewScanner(out); s.Scan(); {
			text <- s.Text()
		}
		close(text)
		done <- cmd.Wait()
	}()
	t.Cleanup(cancel)
	return text, done, cancel
}

// next waits for a line.
func next(t *testing.T, lines <-chan string, what string) string {
	t.Helper()
	select {
	case line, ok := <-lines:
		if ok {
			return line
		}
	case <-time.After(time.Minute):
	}
	t.Fatalf("no line of %s", what)
	return ""
}
