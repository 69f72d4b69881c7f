package fleet_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/stream"
	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/tests/lab"
)

// giveShell makes busybox root's shell, and gives the node a reboot command. That command does not call reboot(2): it
// ends PID 1 of the node's own PID namespace, and only if that is the lab's init.
func giveShell(t *testing.T, n *lab.Node) {
	t.Helper()
	noError(t, n.WriteFile("/etc/passwd", []byte("root:x:0:0::/root:/lab/bin/sh\n"), 0o644))
	noError(t, n.WriteFile("/etc/profile", []byte("PATH=$PATH:/lab/bin\n"), 0o644))
	noError(t, n.WriteFile("/sbin/reboot", []byte("#!/lab/bin/sh\n/lab/bin/grep -q ^atoll-lab /proc/1/cmdline && kill -QUIT 1\n"), 0o755))
}

// listenerIn listens in the network namespace of a process.
func listenerIn(t *testing.T, pid int, address string) net.Listener {
	t.Helper()
	l, err := netnstest.Open(netnstest.Of(pid), net.Listen, "tcp", address)
	noError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// replicasInLab starts two replicas at the far end of the uplinks. Sites connect to the first only.
func replicasInLab(t *testing.T, l *lab.Lab) (ofSites, other *hubProcess) {
	t.Helper()
	runtime.LockOSThread() // PostgreSQL ends with the thread that started it, and listenerIn and dialIn end threads
	t.Cleanup(runtime.UnlockOSThread)
	database, err := url.Parse(fleetDatabase(t))
	noError(t, err)
	world, err := l.WorldPID()
	noError(t, err)
	inWorld := listenerIn(t, world, database.Host)
	go func() {
		for {
			conn, err := inWorld.Accept()
			if err != nil {
				return
			}
			if far, err := net.Dial("tcp", database.Host); err == nil {
				go func() { _, _, _ = stream.Join(conn, far) }()
			}
		}
	}()
	secret := filepath.Join(t.TempDir(), "secret")
	noError(t, os.WriteFile(secret, []byte("of both hubs, and of nobody else\n"), 0o600))
	ofSites, other = hubInLab(t, l), hubInLab(t, l)
	for i, h := range []*hubProcess{ofSites, other} {
		port := []string{"443", "8443"}[i]
		h.listen, h.flags = "0.0.0.0:"+port, []string{"--datastore", database.String(), "--secret-file", secret, "--peer-url", "https://127.0.0.1:" + port}
		h.start()
	}
	other.address = "127.0.0.1:8443" // for relay
	return ofSites, other
}

// runOn runs a command on a node through the hub, and returns the client's exit code.
func (p *person) runOn(node, stdin, command string, flags ...string) (stdout, stderr string, code int) {
	args := append(append([]string{"fleet", "ssh", node, "--reason", "ticket 4711"}, flags...), "--", "PATH=$PATH:/lab/bin;", command)
	stdout, stderr, err := p.try(stdin, args...)
	return stdout, stderr, exitCodeOf(err)
}

func exitCodeOf(err error) int {
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		return exit.ExitCode()
	} else if err != nil {
		return -1
	}
	return 0
}

// awaitShell waits until a node tells its name through the hub.
func (p *person) awaitShell(t *testing.T, site string, n *lab.Node) {
	t.Helper()
	eventually(t, 90*time.Second, "a shell on "+n.Hostname(), func() error {
		if out, errs, code := p.runOn(site+"/"+n.Hostname(), "", "hostname"); code != 0 || out != n.Hostname()+"\n" {
			return fmt.Errorf("exit code %d: %s%s", code, out, errs)
		}
		return nil
	})
}

// isRefused runs `atoll fleet` with a reason, and expects a failure with a text.
func (p *person) isRefused(t *testing.T, want string, args ...string) {
	t.Helper()
	if out, errs, err := p.try("", slices.Concat([]string{"fleet"}, args, []string{"--reason", "test"})...); err == nil || !strings.Contains(errs, want) {
		t.Errorf("%v: %v, want %q:\n%s%s", args, err, want, out, errs)
	} else {
		t.Logf("%v:\n%s", args, errs)
	}
}

// openSession starts a client that keeps running, and returns its first line. ended waits for it and returns its errors.
func (p *person) openSession(t *testing.T, args ...string) (line string, ended func() string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	cmd := p.command(ctx, append([]string{"fleet", args[0], "--reason", "ticket 4711"}, args[1:]...)...)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.StdoutPipe()
	noError(t, err)
	noError(t, cmd.Start())
	ended = func() string { _ = cmd.Wait(); return errs.String() }
	t.Cleanup(func() { cancel(); ended() })
	if line, err = bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatalf("%v: %v: %s", args, err, ended())
	}
	return strings.TrimSpace(line), ended
}

// fetchThrough gets a page through a listening tunnel.
func (p *person) fetchThrough(t *testing.T, from, target, path string) string {
	t.Helper()
	line, _ := p.openSession(t, "tunnel", from, target)
	client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := client.Get("http://" + strings.Fields(line)[0] + path)
	noError(t, err)
	defer func() { _ = answer.Body.Close() }()
	page, err := io.ReadAll(answer.Body)
	noError(t, err)
	return string(page)
}

// shellAndTunnel is the short check, on a site whose node allows shell and localhost:10248.
func shellAndTunnel(t *testing.T, admin *person) {
	admin.isRefused(t, "no grant gives "+admin.name+" the right shell", "ssh", "store-1/n1")
	admin.h.atoll("fleet", "user", "grant", admin.name, "--role", "admin", "--sessions", "shell,tunnel")
	eventually(t, 10*time.Second, "a command's output and exit code", func() error {
		if out, errs, code := admin.runOn("store-1/n1", "input\n", "cat; hostname >&2; exit 7"); out != "input\n" || errs != "n1\n" || code != 7 {
			return fmt.Errorf("exit code %d, %q, %q", code, out, errs)
		}
		return nil
	})
	id := strings.Fields(strings.Split(admin.atoll("fleet", "recording", "list"), "\n")[1])[0]
	if out := admin.atoll("fleet", "recording", "replay", id); !strings.Contains(out, "input\n") || !strings.Contains(out, "n1") {
		t.Errorf("the replay: %q", out)
	}
	if page := admin.fetchThrough(t, "store-1", "localhost:10248", "/healthz"); page != "ok" {
		t.Errorf("the kubelet answers %q", page)
	}
	admin.isRefused(t, "localhost:10250 is not on the allow list of node n1", "tunnel", "store-1", "localhost:10250")
	admin.h.kubectl("delete", "grant", "user-"+admin.name+"-admin-sessions")
}
