package supervisor_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/supervisor"
)

// node is a data directory on which supervisors of different releases run one after the other.
type node struct {
	t               *testing.T
	dir, binaries   string
	address         netip.AddrPort
	table           route.Table
	responseTimeout time.Duration
	stop            func() // ends the running supervisor
}

func newNode(t *testing.T, binary string) *node {
	// The directory's path is too long for a Unix socket.
	n := &node{t: t, dir: filepath.Join(t.TempDir(), strings.Repeat("d", 110)), binaries: t.TempDir(), stop: func() {}}
	for _, version := range []string{"v1", "v2"} {
		check(t, os.Link(binary, filepath.Join(n.binaries, version)))
	}
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			body, _ := io.ReadAll(r.Body)
			_, _ = w.Write(body)
		} else if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			defer conn.Close()
			_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			_, _ = io.Copy(conn, conn)
		}
	}))
	t.Cleanup(backend.Close)
	// On a loopback address of its own, no other test can take the port between this listener and the supervisor's.
	pid := os.Getpid()
	free, err := net.Listen("tcp", fmt.Sprintf("127.%d.%d.%d:0", byte(pid>>16)+1, byte(pid>>8), byte(pid)))
	check(t, err)
	n.address = netip.MustParseAddrPort(free.Addr().String())
	check(t, free.Close())
	endpoints := []netip.AddrPort{netip.MustParseAddrPort(backend.Listener.Addr().String())}
	n.table.Listeners = []route.Listener{{Name: "http", Address: n.address.Addr(), Port: n.address.Port(),
		Hosts: []route.VirtualHost{{Rules: []route.Rule{{Backends: []route.Backend{{Weight: 1, Endpoints: endpoints}}}}}}}}
	t.Cleanup(func() {
		n.stop()
		n.killAll()
		if log, err := os.ReadFile(filepath.Join(n.dir, "proxy.log")); err == nil {
			t.Logf("proxy.log:\n%s", log)
		}
	})
	return n
}

func (n *node) start(version string) *supervisor.Supervisor {
	cfg := supervisor.Config{Dir: n.dir, Binary: filepath.Join(n.binaries, version), ResponseTimeout: n.responseTimeout}
	s := supervisor.New(cfg, slog.New(slog.NewTextHandler(n.t.Output(), nil)))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.Run(ctx, func() {}) }()
	n.stop = sync.OnceFunc(func() {
		cancel()
		check(n.t, <-done)
	})
	return s
}

func (n *node) serve(s *supervisor.Supervisor) {
	n.t.Helper()
	s.Apply(n.table)
	n.awaitServing(s)
	check(n.t, n.post(oneShot()))
}

func (n *node) awaitServing(s *supervisor.Supervisor) {
	n.t.Helper()
	eventually(n.t, "the port is served", func() bool {
		return slices.Equal(s.Serving(), []uint16{n.address.Port()}) && len(s.Problems()) == 0
	})
}

// proxies returns the version of each process that runs one of this node's binaries, by process ID.
func (n *node) proxies() map[int]string {
	found := map[int]string{}
	paths, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range paths {
		cmdline, _ := os.ReadFile(path)
		if binary, _, _ := strings.Cut(string(cmdline), "\x00"); filepath.Dir(binary) == n.binaries {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			found[pid] = filepath.Base(binary)
		}
	}
	return found
}

func (n *node) onlyProxy() int {
	n.t.Helper()
	var pids []int
	eventually(n.t, "exactly one proxy runs", func() bool {
		pids = slices.Collect(maps.Keys(n.proxies()))
		return len(pids) == 1
	})
	return pids[0]
}

func (n *node) killAll() {
	for pid := range n.proxies() {
		_ = syscall.Kill(pid, syscall.SIGKILL)
		_, _ = syscall.Wait4(pid, nil, 0, nil)
	}
}

func oneShot() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: patience}
}

// post sends a request that the client cannot retry, so that no failure stays hidden.
func (n *node) post(client *http.Client) error {
	response, err := client.Post("http://"+n.address.String(), "text/plain", io.MultiReader(strings.NewReader("sale")))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); err != nil || string(body) != "sale" {
		return errors.Join(fmt.Errorf("got %s %q", response.Status, body), err)
	}
	return nil
}

// upgradeConnection returns a connection that the backend echoes.
func (n *node) upgradeConnection() net.Conn {
	conn, err := net.Dial("tcp", n.address.String())
	check(n.t, err)
	_, err = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	check(n.t, errors.Join(err, conn.SetDeadline(time.Now().Add(5*patience))))
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil || response.StatusCode != http.StatusSwitchingProtocols {
		n.t.Fatalf("upgrade: %v, %v", response, err)
	}
	return conn
}

var check = checktest.NoError

var eventually = checktest.Eventually
